//! Builds the paths in a mirror's directory and its snapshots.

use gabion_protocol::limits::SNAPSHOT_DIRECTORY;
use gabion_protocol::messages::master::mirrors::MirrorSnapshot;

use super::end::End;
use crate::{Error, ErrorCode, FsPath};

pub(super) fn below(directory: &FsPath, path: &str) -> Result<FsPath, Error> {
    let whole = format!("{}{path}", directory.as_str().trim_end_matches('/'));
    FsPath::parse(whole.trim_end_matches('/'))
        .map_err(|error| Error::new(ErrorCode::InvalidPath, format!("cannot mirror {whole}: {error}")))
}

/// Returns a free path in the directory of `end`, at which uploads for large chunks are opened.
pub(super) fn scratch(end: &End) -> Result<FsPath, Error> {
    below(&end.info.path, &format!("/.mirror-{}", end.info.state.writer))
}

/// Returns the path from a mirror's directory to `path` in one of its snapshots.
pub(super) fn in_snapshot(snapshot: &MirrorSnapshot, path: &FsPath) -> Result<FsPath, Error> {
    below(
        &FsPath::root(),
        &format!("/{SNAPSHOT_DIRECTORY}/{}{}", snapshot.name, path.as_str()),
    )
}
