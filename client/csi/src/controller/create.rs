//! Creates a volume: its record, its content, its quota, its grant and its Secret, in this order.

use gabion_client::{AttributeChange, CopyOptions, DirOptions, FsPath, KeyChange, Right};
use gabion_protocol::limits::KEY_NAME_BYTES_MAX;
use gabion_protocol::text::cut;

use super::request::{Content, Sizes, id_for};
use super::volumes::{Controller, Record, State, found};
use crate::capability;
use crate::messages::{CreateVolumeRequest, CreateVolumeResponse, KEY_ENTRY, PATH_ENTRY, Volume};
use crate::status::{Code, Status, require};

impl Controller {
    pub(super) async fn create_volume(&self, request: CreateVolumeRequest) -> Result<CreateVolumeResponse, Status> {
        require("name", &request.name)?;
        capability::check_all(&request.volume_capabilities)?;
        let content = Content::parse(&request)?;
        let sizes = Sizes::parse(&request.capacity_range.unwrap_or_default())?;
        let id = id_for(&request.name);
        let _turn = self.busy.enter(&id)?;

        let mut record = match self.record(&id).await? {
            Some(record) => record,
            None => self.begin(&id, content.clone(), sizes.chosen()).await?,
        };
        if record.state == State::Deleted {
            return Err(Code::AlreadyExists.because(format!("a deleted volume still has the name {id}")));
        }
        if record.content != content || !(sizes.min..=sizes.max).contains(&record.bytes) {
            return Err(Code::AlreadyExists.because(format!("the volume {id} exists with another size or content")));
        }
        let data = self.data(&id)?;
        if record.state == State::Creating {
            // After any other code than `Unavailable`, the caller assumes that nothing is left to delete.
            if let Err(status) = Box::pin(self.fill(&data, &record)).await {
                if status.code != Code::Unavailable {
                    self.client.delete_all(&self.directory(&id)?).await?;
                }
                return Err(status);
            }
            let finished = Box::pin(self.finish(&id, &mut record)).await;
            finished.map_err(|status| Code::Unavailable.because(status))?;
            tracing::info!(id, bytes = record.bytes, "created a volume");
        }
        let volume = Some(Volume {
            capacity_bytes: record.bytes as i64,
            volume_id: id.clone(),
            volume_context: [(PATH_ENTRY.to_owned(), data.as_str().to_owned())].into(),
            content_source: request.volume_content_source,
        });
        Ok(CreateVolumeResponse { volume })
    }

    async fn begin(&self, id: &str, content: Content, bytes: u64) -> Result<Record, Status> {
        let directory = self.directory(id)?;
        if self.client.create_dir_all(&directory).await?.children > 0 {
            return Err(Code::AlreadyExists.because(format!("{directory} exists, but is not a volume")));
        }
        // The same name always gives the same key, so a later volume with this id needs another name.
        let suffix = format!(
            "-{:016x}",
            getrandom::u64().map_err(|error| Code::Unavailable.because(error))?
        );
        let key = format!("{}{suffix}", cut(id, KEY_NAME_BYTES_MAX - suffix.len()));
        let record = Record {
            state: State::Creating,
            bytes,
            content,
            key,
        };
        self.store(id, &record).await?;
        Ok(record)
    }

    async fn fill(&self, data: &FsPath, record: &Record) -> Result<(), Status> {
        let source = match &record.content {
            Content::Empty { uid, gid, mode } => {
                self.client
                    .create_dir_with(data, DirOptions::default().parents(true).mode(*mode))
                    .await?;
                let (owner, group) = (Some(uid.to_string()), Some(gid.to_string()));
                self.client
                    .change_attributes(data, AttributeChange::Owner { owner, group })
                    .await?;
                return Ok(());
            }
            // A copy appears only when it is complete.
            _ if found(self.client.stat(data).await)?.is_some() => return Ok(()),
            Content::Volume(id) => self.ready_data(id).await?,
            Content::Snapshot(id) => self.snapshot_data(id)?,
        };
        let options = CopyOptions::default().keep_time(true);
        let mut copier = self.client.begin_tree_copy(&source, data, options).await?;
        let (needed, bytes) = (copier.progress().bytes_total, record.bytes);
        if needed > bytes {
            copier.abort().await?;
            return Err(
                Code::OutOfRange.because(format!("the source holds {needed} bytes, but the volume only {bytes}"))
            );
        }
        while copier.step().await?.is_none() {}
        Ok(())
    }

    async fn finish(&self, id: &str, record: &mut Record) -> Result<(), Status> {
        let (operator, path) = (self.client.operator(), self.data(id)?);
        self.set_size(&path, record.bytes).await?;
        let (names, right) = (vec![record.key.clone()], Right::Write);
        operator
            .change_keys(KeyChange::Grant { names, path, right }, true)
            .await?;
        let key = operator.issue_key(&record.key).await?;
        self.kubernetes
            .put_secret(id, &[(KEY_ENTRY.to_owned(), key.to_text())].into())
            .await?;
        record.state = State::Ready;
        self.store(id, record).await
    }
}
