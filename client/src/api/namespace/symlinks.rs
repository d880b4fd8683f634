//! Symlinks. Reading and writing follow them, as on any file system. The calls here, and [`Client::stat`],
//! [`Client::move_to`], [`Client::delete`] and [`Client::move_to_trash`], work on a symlink itself if it is at the end of a
//! path.

use gabion_protocol::FsPath;
use gabion_protocol::limits::LINKS_MAX;
use gabion_protocol::messages::master::{ChangeOptions, EditAction, Entry, Query, Response};
use gabion_protocol::{ErrorCode, WireError};

use crate::base::error::{Context as _, unexpected_from_master, unpack};
use crate::base::options::setters;
use crate::data::edit;
use crate::{Client, CreateOptions, Error};

/// Options for a new symlink.
#[derive(Debug, Clone, Copy, Default)]
pub struct LinkOptions {
    /// Whether an existing file or symlink may be replaced.
    pub replace: bool,
    /// Whether missing directories above are created.
    pub parents: bool,
    /// Modification time, milliseconds since 1970; the current time if `None`.
    pub modified_ms: Option<i64>,
}

setters!(LinkOptions {
    /// Sets whether an existing file or symlink may be replaced.
    replace: bool = replace;
    /// Sets whether missing directories above are created.
    parents: bool = parents;
    /// Sets the modification time, milliseconds since 1970.
    modified_ms: i64 = Some(modified_ms);
});

impl Client {
    /// Returns a client whose changes follow no symlinks. Use it to change a tree in which others can write: resolve the
    /// tree's own path once with [`Self::resolve`], and make all changes below the result.
    ///
    /// A change that would have to follow a symlink fails with [`ErrorCode::NotDirectory`]. A file that may replace another
    /// replaces a symlink itself. The masters check this together with the change, so it also holds for a symlink that
    /// appears meanwhile. Reads still follow symlinks.
    ///
    /// The new client has its own session and its own bandwidth limit, so create it once and clone it.
    ///
    /// # Panics
    /// Outside a Tokio runtime.
    #[must_use]
    pub fn without_symlinks(&self) -> Self {
        Self::run(self.state.with_terms(|terms| terms.refuses_symlinks = true))
    }

    /// Creates a symlink at `path` that leads to `target`, and returns its entry. `target` is an absolute path, or a
    /// relative one that begins at the directory of the symlink. There need not be anything at `target`.
    ///
    /// # Errors
    /// [`ErrorCode::Exists`] if `path` is taken and may not be replaced, [`ErrorCode::IsDirectory`] if it is a
    /// directory, [`ErrorCode::NotFound`] if a directory above is missing and may not be created,
    /// [`ErrorCode::InvalidPath`] if `target` is empty or too long, [`ErrorCode::ReadOnly`] in a snapshot,
    /// [`ErrorCode::QuotaExceeded`], and any error of reaching the masters ([`Error`]).
    pub async fn link(&self, target: &str, path: &FsPath, options: LinkOptions) -> Result<Entry, Error> {
        let action = EditAction::Link {
            target: target.to_owned(),
            replace: options.replace,
            parents: options.parents,
            modified_ms: options.modified_ms,
        };
        let answer = self.send_edit(path, action, ChangeOptions::default()).await;
        answer
            .and_then(edit::entry)
            .context(|| format!("cannot create the symlink {path}"))
    }

    /// Returns the target of the symlink at `path`, as it was written.
    ///
    /// # Errors
    /// [`ErrorCode::NotFound`] if there is nothing at `path`, [`ErrorCode::InvalidArgument`] if it is not a symlink,
    /// and any error of reaching the masters ([`Error`]).
    pub async fn read_link(&self, path: &FsPath) -> Result<String, Error> {
        let entry = self.stat(path).await?;
        entry.target().map(str::to_owned).ok_or_else(|| {
            let message = format!("cannot read the symlink {path}: it is not a symlink");
            WireError::new(ErrorCode::InvalidArgument, message).into()
        })
    }

    /// Follows every symlink in `path`, also one at its end. Returns the path without symlinks that it leads to, and
    /// the entry there.
    ///
    /// # Errors
    /// [`ErrorCode::NotFound`] if `path` or a symlink on the way leads to nothing, and any error of reaching the
    /// masters ([`Error`]).
    pub async fn resolve(&self, path: &FsPath) -> Result<(FsPath, Entry), Error> {
        let query = Query::Resolve { path: path.clone() };
        let answer = self.state.masters.query(query).await;
        unpack!(answer, Response::Resolved { path, entry } => (path, entry)).context(|| format!("cannot find {path}"))
    }

    /// Creates an empty file where `path` leads, unless something is there already, which is left as it is. A symlink
    /// at the end of `path` is followed, even if its target does not exist yet. Returns whether a file was created.
    ///
    /// # Errors
    /// As [`Self::create_empty`], and [`ErrorCode::Conflict`] if other clients keep creating and removing what is
    /// there.
    pub async fn create_if_missing(&self, path: &FsPath, options: CreateOptions) -> Result<bool, Error> {
        let options = CreateOptions {
            replace: false,
            ..options
        };
        let what = || format!("cannot create {path}");
        let mut at = path.clone();
        // A symlink that is created or changed there meanwhile costs another iteration.
        for _ in 0..=LINKS_MAX {
            match self.create_empty(&at, options.clone()).await {
                Ok(_) => return Ok(true),
                Err(error) if error.code() == ErrorCode::Exists => {}
                Err(error) => return Err(error),
            }
            let query = Query::Place { path: path.clone() };
            match self.state.masters.query(query).await.context(what)? {
                Response::Place { taken: true, .. } => return Ok(false),
                Response::Place { path, taken: false } => at = path,
                _ => return Err(unexpected_from_master()).context(what),
            }
        }
        Err(WireError::new(
            ErrorCode::Conflict,
            "other clients keep creating and removing it",
        ))
        .context(what)
    }
}
