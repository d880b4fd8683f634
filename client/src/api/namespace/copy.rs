//! Copies by reference: files that share the chunks of others. No byte is moved.

use std::sync::Arc;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use gabion_protocol::ids::UploadGeneration;
use gabion_protocol::limits::{BATCH_ROWS_MAX, COPY_EXTENTS_MAX, MESSAGE_BYTES_MAX};
use gabion_protocol::messages::master::{
    AttributeFilter, ChangeOptions, EditAction, Entry, FileVersion, Metadata, MetadataRead, Op, PlacementRequest,
    Response, SizeHint, UploadOptions,
};
use gabion_protocol::permissions::{AskedMode, NewEntry, NewMode, Permissions};
use gabion_protocol::{ErrorCode, FsPath, Ino, WireError};

use crate::base::error::{Context as _, unexpected_from_master};
use crate::base::options::setters;
use crate::connections::masters::{Session, is_verbatim};
use crate::data::edit;
use crate::{Client, Error};

/// Options for a copy.
#[derive(Debug, Clone, Copy, Default)]
pub struct CopyOptions {
    /// Whether an existing file may be replaced. Copies of directories never replace anything.
    pub replace: bool,
    /// Whether missing directories above the target are created.
    pub parents: bool,
    /// Whether the modification time is copied from the (first) source. If not, it is the time of the copy.
    pub keep_time: bool,
}

setters!(CopyOptions {
    /// Sets whether an existing file may be replaced.
    replace: bool = replace;
    /// Sets whether missing directories above the target are created.
    parents: bool = parents;
    /// Sets whether the modification time is copied from the (first) source.
    keep_time: bool = keep_time;
});

/// Sources that are looked up at the same time.
const AT_ONCE: usize = 32;

/// An upload whose content is taken from existing files.
#[derive(Debug)]
struct Draft {
    session: Arc<Session>,
    upload: Ino,
    generation: UploadGeneration,
    length: u64,
    crc: Option<u32>,
}

impl Client {
    /// Creates the file `to` with the contents of `sources`, one after the other, and returns its entry. No byte is
    /// moved: the new file shares the chunks of the sources, and later changes to one do not show in the other. With
    /// one source it is a copy.
    ///
    /// There may be any number of sources of any length, and they may be written to meanwhile: the result shows all of
    /// them at one moment, and appears whole.
    ///
    /// # Errors
    /// [`ErrorCode::NotFound`] if a source is missing, [`ErrorCode::IsDirectory`] if a source or `to` is a directory,
    /// [`ErrorCode::Exists`] if `to` is taken and may not be replaced or is the only source itself,
    /// [`ErrorCode::InvalidArgument`] if `sources` is empty or their numbers of replicas differ,
    /// [`ErrorCode::Conflict`] if a source changes meanwhile, [`ErrorCode::LimitExceeded`] if the result would be too
    /// long, [`ErrorCode::ReadOnly`] if `to` is in a snapshot, [`ErrorCode::QuotaExceeded`], and any error of reaching
    /// the masters ([`Error`]).
    pub async fn copy(&self, sources: &[FsPath], to: &FsPath, options: CopyOptions) -> Result<Entry, Error> {
        let answer = self.copy_with(sources, to, options, ChangeOptions::default()).await?;
        Ok(edit::entry(answer)?)
    }

    /// Creates the file `to` as [`Self::copy`] does, and compares and sets what `options` say in the same step. It replaces
    /// a file unless the precondition forbids that, and creates missing directories above.
    ///
    /// # Errors
    /// As [`Self::copy`]; [`ErrorCode::PreconditionFailed`].
    pub async fn compose(&self, sources: &[FsPath], to: &FsPath, options: ChangeOptions) -> Result<Metadata, Error> {
        let copy = CopyOptions::default().replace(true).parents(true);
        let answer = self.copy_with(sources, to, copy, options).await?;
        Ok(edit::metadata(answer)?)
    }

    /// Copies the file `source` as [`Self::compose`] does, but only if it is still the version that `found` describes. This
    /// takes three commands instead of one.
    ///
    /// # Errors
    /// As [`Self::compose`]; [`ErrorCode::Conflict`] if `source` was changed or replaced.
    #[doc(hidden)]
    pub async fn copy_version(
        &self,
        source: &FsPath,
        found: &Metadata,
        to: &FsPath,
        options: ChangeOptions,
    ) -> Result<Metadata, Error> {
        let copy = CopyOptions::default().replace(true).parents(true);
        let (sources, originals) = (std::slice::from_ref(source), std::slice::from_ref(&found.entry));
        let copied = self.copy_in_steps(sources, originals, Some(found.version()), to, copy, options);
        copied
            .await
            .and_then(edit::metadata)
            .context(|| format!("cannot copy {source} to {to}"))
    }

    async fn copy_with(
        &self,
        sources: &[FsPath],
        to: &FsPath,
        options: CopyOptions,
        change: ChangeOptions,
    ) -> Result<Response, Error> {
        let what = || match sources {
            [source] => format!("cannot copy {source} to {to}"),
            _ => format!("cannot concatenate files into {to}"),
        };
        let refused = match fits_one_step(sources) {
            false => None,
            true => {
                let action = EditAction::Copy {
                    sources: sources.to_vec(),
                    replace: options.replace,
                    parents: options.parents,
                    keep_time: options.keep_time,
                };
                match self.send_edit(to, action, change.clone()).await {
                    Ok(answer) => return Ok(answer),
                    Err(error) if error.code != ErrorCode::LimitExceeded => return Err(error).context(what),
                    Err(error) => Some(error),
                }
            }
        };
        let no_symlinks = change.no_symlinks;
        let originals: Vec<Entry> = stream::iter(sources.iter().cloned())
            .map(|source| async move {
                match self.resolve(&source).await? {
                    (found, _) if no_symlinks && found != source => Err(Error::new(
                        ErrorCode::NotDirectory,
                        format!("the path {source} contains a symlink"),
                    )),
                    (_, entry) => Ok(entry),
                }
            })
            .buffered(AT_ONCE)
            .try_collect()
            .await?;
        // A request may also be refused for a limit that copying in several steps does not change.
        let extents = originals
            .iter()
            .map(|entry| entry.children)
            .fold(0, u64::saturating_add);
        if let Some(refused) = refused
            && (originals.iter().any(|entry| !entry.is_file()) || extents <= COPY_EXTENTS_MAX as u64)
        {
            return Err(refused).context(what);
        }
        self.copy_in_steps(sources, &originals, None, to, options, change)
            .await
            .context(what)
    }

    /// Copies through an upload. `version` is the one that a single source must have.
    async fn copy_in_steps(
        &self,
        sources: &[FsPath],
        originals: &[Entry],
        version: Option<FileVersion>,
        to: &FsPath,
        options: CopyOptions,
        change: ChangeOptions,
    ) -> Result<Response, WireError> {
        let first = originals.first().ok_or_else(unexpected_from_master)?;
        let length = originals.iter().map(|entry| entry.length).fold(0, u64::saturating_add);
        let (masters, mut mode) = (&self.state.masters, AskedMode::from(first.mode));
        let session = masters.session().await?;
        if !is_verbatim() {
            let parts: Vec<NewMode> = stream::iter(sources.iter().cloned())
                .map(|source| async move {
                    let found = self
                        .at(Ino::ROOT)
                        .query(&source, AttributeFilter::All, MetadataRead::Stat)
                        .await?;
                    let source = Permissions::of(&edit::metadata(found)?);
                    Ok::<_, WireError>(NewMode::copy(&source, NewEntry::File, self.state.config.umask))
                })
                .buffered(AT_ONCE)
                .try_collect()
                .await?;
            // The result allows only what each of its parts allows.
            let common = parts.into_iter().reduce(|all, part| NewMode {
                mode: all.mode & part.mode,
                masked: all.masked & part.masked,
                ..all
            });
            mode = AskedMode::Full(common.ok_or_else(unexpected_from_master)?);
        }
        let open = Op::OpenSized {
            path: to.clone(),
            options: UploadOptions {
                replicas: Some(first.replicas),
                chunk_bytes: Some(first.chunk_bytes),
                replace: options.replace,
                parents: options.parents,
                mode,
                modified_ms: options.keep_time.then_some(first.modified_ms),
            },
            placements: PlacementRequest {
                chunks: 0,
                avoid: Vec::new(),
            },
            room: SizeHint::Whole { length },
        };

        let Response::Upload { upload, generation, .. } = masters.command_in(&session, open).await? else {
            return Err(unexpected_from_master());
        };
        let mut draft = Draft {
            session,
            upload,
            generation,
            length: 0,
            crc: Some(0),
        };
        let building = async {
            for (source, original) in sources.iter().zip(originals) {
                let copied = self.take_over(&mut draft, source, version).await?;
                // Only the file that was looked up is known to be reached without a symlink.
                if copied != original.ino && change.no_symlinks {
                    let message = format!("{source} was replaced during the copy");
                    return Err(WireError::new(ErrorCode::Conflict, message));
                }
            }
            let commit = EditAction::Commit {
                upload,
                generation,
                seals: Vec::new(),
                length: draft.length,
                crc: draft.crc.unwrap_or(0),
            };
            masters
                .command_in(&draft.session, edit::edit(Ino::ROOT, to, commit, change))
                .await
        };
        let built = building.await;
        if built.is_err() {
            // Best effort: the upload ends by itself when its lease does.
            let abort = Op::AbortUpload { upload, generation };
            let _ = masters.command_in(&draft.session, abort).await;
        }
        built
    }

    /// Appends the file `source` to the draft, and returns its inode.
    async fn take_over(
        &self,
        draft: &mut Draft,
        source: &FsPath,
        mut version: Option<FileVersion>,
    ) -> Result<Ino, WireError> {
        let mut offset = 0;
        loop {
            let part = Op::CopyExtents {
                upload: draft.upload,
                generation: draft.generation,
                source: source.clone(),
                offset,
                version,
            };
            let Response::Copied {
                version: found,
                next,
                more,
                length,
                crc,
            } = self.state.masters.command_in(&draft.session, part).await?
            else {
                return Err(unexpected_from_master());
            };
            (draft.length, draft.crc) = (length, crc);
            (version, offset) = (Some(found), next);
            if !more {
                return Ok(found.ino);
            }
        }
    }
}

/// Whether one request can name all sources.
fn fits_one_step(sources: &[FsPath]) -> bool {
    let bytes: usize = sources.iter().map(|source| source.as_str().len()).sum();
    sources.len() <= BATCH_ROWS_MAX && bytes <= MESSAGE_BYTES_MAX / 2
}
