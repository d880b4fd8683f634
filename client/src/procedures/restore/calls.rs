//! The calls of [`Client`] that restore one entry.

use super::{Choice, Options, Restore, Source, plan};
use crate::procedures::Control;
use crate::versions::VersionId;
use crate::{AttributeFilter, ChangeOptions, Client, Entry, Error, ErrorCode, FsPath, Ino, Metadata, TrashRef};

impl Client {
    /// [Restores](crate::procedures::restore) a file, directory or symlink from the trash with all it held, and returns its entry. Its
    /// new path is `to`, or the one it had if that is `None`. A file that was replaced changes places with the present one.
    ///
    /// # Errors
    /// `ErrorCode::NotFound` if it is not in the trash or the directory above its new path is missing, `ErrorCode::Exists` if the
    /// path is taken, and otherwise as [`plan`].
    pub async fn restore(&self, from: &TrashRef, to: Option<&FsPath>) -> Result<Entry, Error> {
        self.restore_with(from, Options::default().to(to.cloned())).await
    }

    /// Does what [`Self::restore`] does, with more `options`. A hard link of a file that has got another owner comes back with that
    /// owner. To replace another owner's file, choose the [permissions](Options::permissions).
    ///
    /// # Errors
    /// As [`Self::restore`].
    pub async fn restore_with(&self, from: &TrashRef, options: Options) -> Result<Entry, Error> {
        let (source, control) = (Source::Trash(from.clone()), Control::new());
        let restore = match plan(self, &source, &options, &control).await {
            Err(error) if error.code() == ErrorCode::Conflict && options.permissions == Choice::Narrow => {
                let restore = plan(self, &source, &options.permissions(Choice::KeepOwner), &control).await?;
                if restore.steps().any(|step| step.present.is_some()) {
                    return Err(error);
                }
                restore
            }
            planned => planned?,
        };
        Ok(self.restore_one(restore).await?.entry)
    }

    /// [Restores](crate::procedures::restore) the version `id` at `path` to `to`, and applies `options` in the same step. If `to` is
    /// `path`, the copy becomes the newest version, and missing directories above it come back. The copy has the version's owner, and
    /// allows only what both the version and the present file allow. For other permissions, use [`plan`].
    ///
    /// # Errors
    /// `ErrorCode::InvalidArgument` for a delete marker, and otherwise as [`plan`].
    pub async fn restore_version(
        &self,
        path: &FsPath,
        id: VersionId,
        to: &FsPath,
        options: ChangeOptions,
    ) -> Result<Metadata, Error> {
        let source = Source::Version {
            path: path.clone(),
            id: Some(id),
        };
        let how = Options::default()
            .to(to.clone())
            .force(true)
            .permissions(Choice::OldOwner);
        let mut restore = plan(self, &source, &how, &Control::new()).await?;
        restore.extra = options;
        self.restore_one(restore).await
    }

    async fn restore_one(&self, restore: Restore) -> Result<Metadata, Error> {
        let target = restore.target.clone();
        Box::pin(restore.apply(&Control::new())).await?.outcome.into_result()?;
        self.at(Ino::ROOT)
            .stat(&target, AttributeFilter::None.and_versions())
            .await
    }
}
