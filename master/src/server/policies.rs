//! What the requests about erasure-coding policies and storage policies have in common.

use gabion_protocol::error::{ErrorCode, WireError};
use gabion_protocol::ids::Ino;
use gabion_protocol::messages::decode;
use gabion_protocol::path::FsPath;

use super::requests::query::refused;
use super::shared::{Master, read_many};
use gabion_state::policies::walk::{Position, Tree};
use gabion_state::policies::{self, Policy};
use gabion_state::rows::Rows;
use gabion_state::{Refusal, read};

/// Policies in one answer: with the longest paths they fit a message.
pub(super) const POLICIES_PAGE: usize = 32;
/// Entries and extents that one request visits.
pub(super) const SURVEY_ROWS: usize = 16 << 10;

impl Master {
    /// Returns the directory at `path`, if it can have a policy. `kind` names the policy in errors.
    pub(super) async fn policy_directory(&self, path: &FsPath, kind: &str) -> Result<Ino, WireError> {
        self.recall_path(path).await?;
        let (path, cannot) = (path.clone(), format!("cannot change the {kind} policy of {path}"));
        read_many(self.view().await?, move |view| {
            let place = read::resolve(view, &path).map_err(|error| refused(&cannot, error))?;
            match (place.at, place.inode.is_directory()) {
                (Some(_), _) => Err(Refusal::InSnapshot { path }.to_wire(&cannot)),
                (None, false) => Err(Refusal::NotDirectory { path }.to_wire(&cannot)),
                (None, true) => Ok(place.ino),
            }
        })
        .await
    }
}

/// Returns the tree at `path`, and its path without symlinks. No policy applies inside a snapshot.
pub(super) fn tree<P: Policy>(rows: &dyn Rows, path: &FsPath) -> Result<(Tree<P>, FsPath), WireError> {
    let cannot = |error| refused(&format!("cannot find {path}"), error);
    let (place, (path, _)) = (
        read::resolve(rows, path).map_err(cannot)?,
        read::follow(rows, path).map_err(cannot)?,
    );
    let tree = Tree {
        ino: place.ino,
        is_directory: place.inode.is_directory(),
        at: place.at,
        policy: policies::nearest(rows, &path)?.filter(|_| place.at.is_none()),
    };
    Ok((tree, path))
}

/// Returns the position at which a request continues its walk.
pub(super) fn position(cursor: Option<Vec<u8>>) -> Result<Position, WireError> {
    let invalid = |error| {
        WireError::new(
            ErrorCode::InvalidArgument,
            format!("cannot continue at this cursor: {error}"),
        )
    };
    cursor.map_or_else(|| Ok(Position::default()), |bytes| decode(&bytes).map_err(invalid))
}
