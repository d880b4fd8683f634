//! Copies of whole directories by reference. No byte is moved; the copy shows one moment, and appears in one step.

use std::sync::Arc;

use gabion_protocol::limits::BATCH_ROWS_MAX;
use gabion_protocol::messages::master::{Entry, Op, Response, TreeCopy, TreeProgress};
use gabion_protocol::{ErrorCode, FsPath, WireError};

use crate::base::error::{Context as _, unpack};
use crate::connections::masters::Session;
use crate::data::state::ClientState;
use crate::{Client, CopyOptions, Error};

/// A copy of a directory that is being made. It is invisible before its last step. If the copier is dropped before
/// that, the copy is given up. If the whole client is gone, the masters reclaim what was built when the copy's lease
/// ends.
#[derive(Debug)]
#[must_use = "the copy is not visible until it is complete"]
pub struct TreeCopier {
    state: Arc<ClientState>,
    session: Arc<Session>,
    source: FsPath,
    to: FsPath,
    progress: TreeProgress,
    is_finished: bool,
}

impl Client {
    /// Copies the directory `source` with all it holds to `to`, as it is at this moment, and returns the new
    /// directory's entry. Files share the chunks of the originals, and later changes to one do not show in the other.
    /// Hard links within the tree lead to one file in the copy too.
    ///
    /// A copy into a [versioned](crate::versions) directory is made file by file, so it is not atomic. A copy of such a
    /// directory is not versioned, and it has no old versions.
    ///
    /// # Errors
    /// As [`Self::begin_tree_copy`] and [`TreeCopier::step`]. Nothing appears then.
    pub async fn copy_tree(&self, source: &FsPath, to: &FsPath, options: CopyOptions) -> Result<Entry, Error> {
        let mut copier = match self.begin_tree_copy(source, to, options).await {
            Err(error) if error.code() == ErrorCode::Versioned => {
                return Box::pin(self.copy_file_by_file(source, to, options)).await;
            }
            begun => begun?,
        };
        loop {
            match copier.step().await {
                Ok(Some(entry)) => return Ok(entry),
                Ok(None) => {}
                Err(error) => {
                    // Best effort: the copy ends by itself when its lease does.
                    let _ = copier.abort().await;
                    return Err(error);
                }
            }
        }
    }

    /// Begins to copy the directory `source` to `to`; [`TreeCopier::step`] does the work. [`CopyOptions::replace`] is
    /// ignored: a copy never replaces a directory.
    ///
    /// # Errors
    /// `ErrorCode::NotFound` if there is nothing at `source` or a directory above `to` is missing and may not be
    /// created, `ErrorCode::NotDirectory` if `source` is a file, `ErrorCode::Exists` if `to` is taken,
    /// `ErrorCode::InvalidArgument` if `to` lies below `source`, `ErrorCode::InvalidPath` if paths below `to` would be
    /// too long, `ErrorCode::LimitExceeded` if there are too many snapshots and copies, `ErrorCode::ReadOnly` if `to`
    /// is in a snapshot, `ErrorCode::QuotaExceeded`, and any error of reaching the masters ([`Error`]).
    pub async fn begin_tree_copy(
        &self,
        source: &FsPath,
        to: &FsPath,
        options: CopyOptions,
    ) -> Result<TreeCopier, Error> {
        let what = || format!("cannot copy {source} to {to}");
        let session = self.state.masters.session().await.context(what)?;
        let begin = Op::CopyTree(TreeCopy::Begin {
            source: source.clone(),
            to: to.clone(),
            parents: options.parents,
            keep_times: options.keep_time,
        });
        let answer = self.state.masters.command_in(&session, begin).await;
        let progress = unpack!(answer, Response::TreeCopied(progress) => progress).context(what)?;
        self.state
            .upload_leases
            .keep(progress.copy, progress.generation, &session);
        Ok(TreeCopier {
            state: Arc::clone(&self.state),
            session,
            source: source.clone(),
            to: to.clone(),
            progress,
            is_finished: false,
        })
    }
}

impl TreeCopier {
    /// Returns how much is copied already.
    #[must_use]
    pub fn progress(&self) -> &TreeProgress {
        &self.progress
    }

    /// Copies up to 1000 entries more. Returns the new directory's entry if the copy is complete and has appeared, else
    /// `None`.
    ///
    /// # Errors
    /// `ErrorCode::Fenced` if the copy's lease has ended or it was given up, `ErrorCode::QuotaExceeded`, those of
    /// [`Client::begin_tree_copy`] that concern `to` if that has changed meanwhile, and any error of reaching the
    /// masters ([`Error`]).
    pub async fn step(&mut self) -> Result<Option<Entry>, Error> {
        let what = || format!("cannot copy {} to {}", self.source, self.to);
        let op = Op::CopyTree(TreeCopy::GoOn {
            copy: self.progress.copy,
            generation: self.progress.generation,
            limit: BATCH_ROWS_MAX as u32,
        });
        let answer = self.state.masters.command_in(&self.session, op).await;
        self.progress = unpack!(answer, Response::TreeCopied(progress) => progress).context(what)?;
        self.is_finished = self.progress.entry.is_some();
        Ok(self.progress.entry.clone())
    }

    /// Gives the copy up. The masters delete what was copied so far.
    ///
    /// # Errors
    /// Any error of reaching the masters ([`Error`]); the copy then ends by itself with its lease.
    pub async fn abort(mut self) -> Result<(), Error> {
        self.is_finished = true;
        self.state.upload_leases.close(self.progress.copy);
        let aborted = self.send_abort().await;
        aborted.context(|| format!("cannot abort the copy of {}", self.source))
    }

    /// Returns a future that has the masters delete the copy, and that may outlive the copier.
    fn send_abort(&self) -> impl Future<Output = Result<(), WireError>> + use<> {
        let (state, session) = (Arc::clone(&self.state), Arc::clone(&self.session));
        let (upload, generation) = (self.progress.copy, self.progress.generation);
        let op = Op::AbortUpload { upload, generation };
        async move { state.masters.command_in(&session, op).await.map(drop) }
    }
}

impl Drop for TreeCopier {
    fn drop(&mut self) {
        self.state.upload_leases.close(self.progress.copy);
        if self.is_finished {
            return;
        }
        // Best effort: the lease ends the copy anyway.
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn(self.send_abort());
        }
    }
}
