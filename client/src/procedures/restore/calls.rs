//! The calls of [`Client`] that restore one entry.

use super::{Options, Source, plan};
use crate::procedures::Control;
use crate::versions::VersionId;
use crate::{AttributeFilter, ChangeOptions, Client, Entry, Error, FsPath, Ino, Metadata, TrashRef};

impl Client {
    /// [Restores](crate::procedures::restore) a file, directory or symlink from the trash with all it held, and returns its entry. Its
    /// new path is `to`, or the one it had if that is `None`. A file that was replaced changes places with the present one.
    ///
    /// # Errors
    /// `ErrorCode::NotFound` if it is not in the trash or the directory above its new path is missing, `ErrorCode::Exists` if the
    /// path is taken, and otherwise as [`plan`].
    pub async fn restore(&self, from: &TrashRef, to: Option<&FsPath>) -> Result<Entry, Error> {
        let options = Options::default().to(to.cloned());
        let restored = self.restore_one(Source::Trash(from.clone()), options, ChangeOptions::default());
        Ok(restored.await?.entry)
    }

    /// [Restores](crate::procedures::restore) the version `id` at `path` to `to`, and applies `options` in the same step. If `to` is
    /// `path`, the copy becomes the newest version, and missing directories above it come back.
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
        self.restore_one(source, Options::default().to(to.clone()).force(true), options)
            .await
    }

    async fn restore_one(&self, source: Source, options: Options, extra: ChangeOptions) -> Result<Metadata, Error> {
        let control = Control::new();
        let mut restore = plan(self, &source, &options, &control).await?;
        let target = restore.target.clone();
        restore.extra = extra;
        Box::pin(restore.apply(&control)).await?.outcome.into_result()?;
        self.at(Ino::ROOT)
            .stat(&target, AttributeFilter::None.and_versions())
            .await
    }
}
