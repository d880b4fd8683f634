//! Answers operators' requests about storage policies.

use gabion_protocol::error::WireError;
use gabion_protocol::limits::STORAGE_POLICIES_MAX;
use gabion_protocol::messages::encode;
use gabion_protocol::messages::master::{StorageAnswer, StorageDirectory, StorageRequest, StorageUsage};
use gabion_protocol::process::wall_ms;
use gabion_protocol::{FsPath, StoragePolicy};

use crate::server::policies::{POLICIES_PAGE, SURVEY_ROWS, position, tree};
use crate::server::shared::{Master, read_many};
use gabion_plan::classes::survey::survey;
use gabion_state::policies::{self, Applied, walk};
use gabion_state::rows::{Rows, RowsError};
use gabion_state::{Command, read};

impl Master {
    /// Answers an operator's request about storage policies.
    pub(in crate::server) async fn storage_request(&self, request: StorageRequest) -> Result<StorageAnswer, WireError> {
        match request {
            StorageRequest::Set { path, policy } => self.set_storage_policy(path, policy).await,
            StorageRequest::List { after } => {
                read_many(self.view().await?, move |view| {
                    let all = policies::page(view, after, STORAGE_POLICIES_MAX)?.into_iter();
                    let named = all.filter_map(|applied| with_path(view, Some(applied)).transpose());
                    Ok(StorageAnswer::Policies(
                        named.take(POLICIES_PAGE).collect::<Result<_, _>>()?,
                    ))
                })
                .await
            }
            StorageRequest::Survey { path, cursor } => self.survey_classes(path, position(cursor)?).await,
        }
    }

    async fn set_storage_policy(
        &self,
        path: FsPath,
        policy: Option<StoragePolicy>,
    ) -> Result<StorageAnswer, WireError> {
        let directory = self.policy_directory(&path, "storage").await?;
        self.propose(&Command::SetStoragePolicy { directory, policy }).await?;
        self.memory.classes.lock().has_policies |= policy.is_some();
        read_many(self.view().await?, move |view| {
            let applied = with_path(view, tree(view, &path)?.0.policy)?;
            Ok(StorageAnswer::Policies(applied.into_iter().collect()))
        })
        .await
    }

    async fn survey_classes(&self, path: FsPath, from: walk::Position) -> Result<StorageAnswer, WireError> {
        self.recall_path(&path).await?;
        let classes = self.memory.classes.lock().view();
        read_many(self.view().await?, move |view| {
            let ((tree, _), mut usage) = (tree(view, &path)?, StorageUsage::default());
            let next = walk::step(
                view,
                tree,
                &from,
                &mut { SURVEY_ROWS },
                &mut survey(view, &classes, wall_ms(), &mut usage),
            )?;
            Ok(StorageAnswer::Surveyed {
                policy: with_path(view, tree.policy)?,
                usage,
                cursor: next.map(|position| encode(&position)),
            })
        })
        .await
    }
}

/// Returns a policy with the path of its directory; `None` if the directory is in the trash.
fn with_path(rows: &dyn Rows, applied: Option<Applied<StoragePolicy>>) -> Result<Option<StorageDirectory>, RowsError> {
    let Some((directory, policy)) = applied else {
        return Ok(None);
    };
    Ok(read::path_of(rows, directory)?.map(|path| StorageDirectory {
        directory,
        path,
        policy,
    }))
}
