//! Calls for operators about backups of the masters' state, and about the work that follows a restore.

use std::collections::BTreeMap;

use bytes::Bytes;
use gabion_protocol::backup::Manifest;
use gabion_protocol::ids::MasterId;
use gabion_protocol::messages::master::{
    Admin, BackupRequest, Call, MissingFile, RecoveryAnswer, Response, RestoreRequest, RestoreStatus,
};
use gabion_protocol::{ErrorCode, WireError};
use tokio::time::{Duration, Instant};

use crate::base::error::{Context as _, unpack};
use crate::base::random;
use crate::{Error, Operator};

/// Pause between two requests to a master that has not caught up yet.
const CATCH_UP_PAUSE: Duration = Duration::from_millis(100);

/// A copy of its state that a master keeps for a backup, from [`Operator::export_state`]. The master removes it after five
/// minutes without a request.
#[derive(Debug)]
pub(crate) struct StateExport {
    operator: Operator,
    master: MasterId,
    number: u64,
    manifest: Manifest,
}

impl StateExport {
    /// Returns what the copy contains.
    #[must_use]
    pub(crate) fn manifest(&self) -> &Manifest {
        &self.manifest
    }

    /// Reads up to [`gabion_protocol::limits::BACKUP_PART_BYTES`] from the file at position `file` of the manifest.
    ///
    /// # Errors
    /// Any error of reaching that master ([`Error`]), also if it has restarted.
    pub(crate) async fn read(&self, file: u32, offset: u64) -> Result<Bytes, Error> {
        let export = self.number;
        let answer = self
            .operator
            .ask_about_export(self.master, BackupRequest::Read { export, file, offset })
            .await;
        unpack!(answer, Response::Recovery(RecoveryAnswer::Part(bytes)) => bytes)
            .context(|| format!("cannot read the metadata export from m{}", self.master))
    }

    /// Tells the master to remove the copy. If the master cannot be reached, it does that by itself later.
    pub(crate) async fn release(self) {
        let request = BackupRequest::Release { export: self.number };
        if let Err(error) = self.operator.ask_about_export(self.master, request).await {
            tracing::debug!(%error, "failed to remove the temporary metadata export on a master");
        }
    }
}

impl Operator {
    /// Has `master` make a copy of its state that contains the log up to `index`, and waits until the copy is ready.
    ///
    /// # Errors
    /// [`ErrorCode::Busy`] if the master does not reach `index` within [`crate::Config::wait`],
    /// [`ErrorCode::WrongRole`] without the key of an operator, and any error of reaching it.
    pub(crate) async fn export_state(&self, master: MasterId, index: u64) -> Result<StateExport, Error> {
        let (export, until) = (random(), Instant::now() + self.state.config.wait);
        let mut files = Vec::new();
        loop {
            let first = u32::try_from(files.len()).unwrap_or(u32::MAX);
            let answer = match self
                .ask_about_export(master, BackupRequest::Prepare { export, index, first })
                .await
            {
                Err(error) if error.code == ErrorCode::Busy && Instant::now() < until => {
                    tokio::time::sleep(CATCH_UP_PAUSE).await;
                    continue;
                }
                answer => unpack!(answer, Response::Recovery(RecoveryAnswer::Export(page)) => page),
            };
            // The master waits a moment before it answers that the copy is not ready.
            let Some(page) = answer.context(|| format!("cannot export the metadata of m{master}"))? else {
                continue;
            };
            files.extend(page.files);
            if !page.more {
                return Ok(StateExport {
                    operator: self.clone(),
                    master,
                    number: export,
                    manifest: Manifest {
                        source: page.source,
                        files,
                    },
                });
            }
        }
    }

    async fn ask_about_export(&self, master: MasterId, request: BackupRequest) -> Result<Response, WireError> {
        self.state
            .masters
            .ask_one(master, Call::Admin(Admin::Backup(request)))
            .await
    }

    /// Tells the cluster that a backup is complete, so that its health checks know the age of the last one.
    ///
    /// # Errors
    /// [`ErrorCode::WrongRole`] without the key of an operator, and any
    /// error of reaching the masters ([`Error`]).
    pub(crate) async fn record_backup(&self) -> Result<(), Error> {
        self.request(
            Admin::Backup(BackupRequest::Record),
            "cannot report the backup to the masters",
        )
        .await
    }

    /// Returns the state of the last restore; `None` if the cluster was never restored.
    ///
    /// # Errors
    /// [`ErrorCode::WrongRole`] without the key of an operator, and any error of reaching the masters ([`Error`]).
    pub async fn restore_status(&self) -> Result<Option<RestoreStatus>, Error> {
        let answer = self.state.masters.admin(Admin::Restore(RestoreRequest::Status)).await;
        unpack!(answer, Response::Recovery(RecoveryAnswer::Status(status)) => status)
            .context(|| "cannot read the restore status")
    }

    /// Returns every path of the files that lack a chunk, sorted. That includes hard links, snapshots and the trash. A chunk counts
    /// as missing once the chunkservers with its intact replicas are lost.
    ///
    /// # Errors
    /// [`ErrorCode::WrongRole`] without the key of an operator, and any error of reaching the masters ([`Error`]).
    pub async fn all_missing_files(&self) -> Result<Vec<MissingFile>, Error> {
        let (mut all, mut after) = (BTreeMap::<_, u64>::new(), Some(Vec::new()));
        while let Some(cursor) = after {
            let request = Admin::Restore(RestoreRequest::MissingFiles { after: cursor });
            let answer = self.state.masters.admin(request).await;
            let page = unpack!(answer, Response::Recovery(RecoveryAnswer::Missing { files, next }) => (files, next));
            let (files, next) = page.context(|| "cannot list the files with missing chunks")?;
            after = next;
            for file in files {
                *all.entry((file.path, file.is_in_trash)).or_default() += file.missing_bytes;
            }
        }
        let file = |((path, is_in_trash), missing_bytes)| MissingFile {
            path,
            is_in_trash,
            missing_bytes,
        };
        Ok(all.into_iter().map(file).collect())
    }

    /// Finishes the last restore. From then on the cluster deletes chunks that belong to no file, so they cannot be salvaged.
    ///
    /// # Errors
    /// [`ErrorCode::WrongRole`] without the key of an operator, and any error of reaching the masters ([`Error`]).
    pub async fn finish_restore(&self) -> Result<(), Error> {
        self.request(Admin::Restore(RestoreRequest::Finish), "cannot finish the restore")
            .await
    }
}
