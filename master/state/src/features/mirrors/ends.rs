//! Finds and lists the ends of mirrors.

use gabion_protocol::access::Right;
use gabion_protocol::ids::Ino;
use gabion_protocol::messages::master::mirrors::{MIRRORS_MAX, MirrorEnd, MirrorInfo, MirrorSnapshot, MirrorState};
use gabion_protocol::path::FsPath;

use crate::access::inodes;
use crate::features::recovery;
use crate::namespace::names;
use crate::store::key::{self, ClusterKey, Inode, Key as _, Mirror, MirrorKey, Revision};
use crate::store::reply::MirrorRefusal;
use crate::store::rows::{Rows, RowsError};
use crate::store::tx::ApplyError;

/// This many ends fit a message, even with the longest paths.
const PAGE: usize = 16;

pub(super) fn row_key(MirrorEnd { root, id }: MirrorEnd) -> MirrorKey {
    MirrorKey { root, id }
}

/// Returns all ends in this cluster.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn all(rows: &dyn Rows) -> Result<Vec<(MirrorEnd, MirrorState)>, RowsError> {
    let all = key::scan_prefix::<MirrorKey>(rows, MirrorKey::ALL, MIRRORS_MAX)?.into_iter();
    Ok(all
        .map(|(MirrorKey { root, id }, row)| (MirrorEnd { root, id }, row.state))
        .collect())
}

/// Returns the row of an end, which the reader of `rows` must be allowed to manage.
pub(super) fn find(rows: &dyn Rows, end: MirrorEnd) -> Result<Mirror, ApplyError> {
    inodes::require(rows, end.root, Right::Manage)?;
    Ok(key::get(rows, &row_key(end))?.ok_or(MirrorRefusal::Unknown)?)
}

/// Does what [`find`] does, but also accepts the end's allowed key if that may read the directory.
pub(super) fn find_for_peer(rows: &dyn Rows, end: MirrorEnd) -> Result<Mirror, ApplyError> {
    if let Some(rights) = rows.rights()
        && let Some(row) = key::get(rows, &row_key(end))?
        && row.notes.allowed_key.as_ref() == Some(&rights.key)
        && inodes::allows(rows, end.root, Right::Read)?
    {
        return Ok(row);
    }
    find(rows, end)
}

/// Refuses a snapshot that the end with this `state` does not have.
pub(super) fn require_snapshot(state: &MirrorState, snapshot: &MirrorSnapshot) -> Result<(), MirrorRefusal> {
    match state.snapshots().any(|own| own == snapshot) {
        true => Ok(()),
        false => Err(MirrorRefusal::NoCommonSnapshot),
    }
}

/// Returns the first path of `inode` below the directory `root` at the revision `at`, if it has one there.
pub(super) fn path_within(
    rows: &dyn Rows,
    root: Ino,
    inode: &Inode,
    at: Revision,
) -> Result<Option<FsPath>, RowsError> {
    let mut paths = Vec::new();
    for name in inode.names() {
        paths.extend(recovery::path_below(rows, root, name, at)?.and_then(|path| FsPath::parse(&path).ok()));
    }
    Ok(paths.into_iter().min_by(|one, other| one.names().cmp(other.names())))
}

pub(super) fn describe(rows: &dyn Rows, end: MirrorEnd, state: MirrorState) -> Result<MirrorInfo, ApplyError> {
    let cluster = key::require(rows, &ClusterKey)?.cluster;
    let path = names::absolute(rows, end.root, &FsPath::root())?;
    Ok(MirrorInfo {
        cluster,
        end,
        path,
        state,
    })
}

/// Returns one end.
///
/// # Errors
/// A refusal if it does not exist, or if the key may not copy from it.
pub fn show(rows: &dyn Rows, end: MirrorEnd) -> Result<MirrorInfo, ApplyError> {
    describe(rows, end, find_for_peer(rows, end)?.state)
}

/// Returns a page of the ends whose directories the reader of `rows` may read.
///
/// # Errors
/// If the store fails or a row is damaged.
pub fn list(rows: &dyn Rows, after: Option<MirrorEnd>) -> Result<Vec<MirrorInfo>, ApplyError> {
    let mut page = Vec::new();
    for (end, state) in all(rows)? {
        if Some(row_key(end)) > after.map(row_key) && page.len() < PAGE && inodes::allows(rows, end.root, Right::Read)?
        {
            page.push(describe(rows, end, state)?);
        }
    }
    Ok(page)
}
