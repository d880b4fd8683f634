//! Finds and lists the ends of mirrors.

use gabion_protocol::access::Right;
use gabion_protocol::messages::master::mirrors::{MIRRORS_MAX, MirrorEnd, MirrorInfo, MirrorState};
use gabion_protocol::path::FsPath;

use crate::access::inodes;
use crate::commands::reply::MirrorRefusal;
use crate::key::{self, ClusterKey, Key as _, Mirror, MirrorKey};
use crate::namespace::names;
use crate::rows::{Rows, RowsError};
use crate::tx::ApplyError;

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
/// A refusal if it does not exist, or if the key may not manage its directory.
pub fn show(rows: &dyn Rows, end: MirrorEnd) -> Result<MirrorInfo, ApplyError> {
    describe(rows, end, find(rows, end)?.state)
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
