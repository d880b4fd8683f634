//! Checks inode numbers against the rights of a confined key. The numbers are a counter, so anybody can guess them.
//!
//! An inode is judged by its path, and an unlinked one by the path that it last had. A file with hard links is judged by
//! the path that gives the key the most rights. An inode that the key cannot see is reported as gone, so that the answer does not
//! reveal whether it exists.

use gabion_protocol::access::hidden::HIDDEN_PREFIX;
use gabion_protocol::access::{Reach, Right, S3_SECRET_ATTRIBUTE};
use gabion_protocol::ids::{ChunkId, Ino};
use gabion_protocol::limits::DEPTH_MAX;
use gabion_protocol::path::FsPath;

use super::paths::Need;
use super::{keys, past};
use crate::history::lookup;
use crate::migrate::levels::Added;
use crate::store::key::{
    self, Attributes, FormerPath, FormerPathKey, InodeKey, Parent, SessionOwner, SessionOwnerKey, TrashKey,
};
use crate::store::reply::Refusal;
use crate::store::rows::{Rows, RowsError};
use crate::store::tx::{ApplyError, Tx};

/// The beginning of the path at which a client opens an upload for a file that has no name. The file's inode number follows.
const STAND_IN_PREFIX: &str = "/.unlinked-";

/// Returns the path by which the inode `ino` is judged. That is `/` if it has no path and never had one, or if it has left
/// the path while another directory had the place of the granted one.
fn judged_path(rows: &dyn Rows, ino: Ino) -> Result<FsPath, RowsError> {
    let (mut names, mut at) = (Vec::new(), ino);
    let (mut top, mut left) = (FsPath::root(), None);
    while at != Ino::ROOT {
        let inode = lookup::inode_by_number(rows, at)?;
        let Some(inode) = inode.filter(|_| names.len() <= DEPTH_MAX) else {
            return Ok(FsPath::root());
        };
        if inode.parent.ino == Parent::NOWHERE {
            (top, left) = match (key::get(rows, &TrashKey(at))?, key::get(rows, &FormerPathKey(at))?) {
                (Some(removal), _) if super::paths::hides(rows, &removal)? => return Ok(FsPath::root()),
                (Some(removal), _) => (removal.path.clone(), Some(removal.revision())),
                (None, Some(FormerPath(path))) => {
                    // A hard link that is kept open may have another name, whose revision says nothing about this path.
                    let own = key::require(rows, &InodeKey(at))?;
                    (path, (!own.has_name()).then_some(own.parent.since.0))
                }
                (None, None) => return Ok(FsPath::root()),
            };
            break;
        }
        at = inode.parent.ino;
        names.push(inode.parent.name);
    }
    if !names.is_empty() {
        names.reverse();
        let above = top.as_str().trim_end_matches('/');
        top = FsPath::parse(&format!("{above}/{}", names.join("/"))).unwrap_or_else(|_| FsPath::root());
    }
    Ok(match left {
        Some(revision) if past::is_foreign(rows, &top, revision)? => FsPath::root(),
        _ => top,
    })
}

/// Returns where the inode `ino` lies for the reader of `rows`. Only a directory that has a path can be an ancestor.
pub(crate) fn reach(rows: &dyn Rows, ino: Ino) -> Result<Reach, RowsError> {
    let Some(rights) = rows.rights() else {
        return Ok(Reach::Inside);
    };
    let path = judged_path(rows, ino)?;
    Ok(match rights.reach(path.as_str()) {
        Reach::Outside if past::reach(rows, &path)? == Reach::Inside => Reach::Inside,
        Reach::Ancestor if !is_named_directory(rows, ino)? => Reach::Outside,
        reach => reach,
    })
}

fn is_named_directory(rows: &dyn Rows, ino: Ino) -> Result<bool, RowsError> {
    let is_directory = key::get(rows, &InodeKey(ino))?.is_some_and(|inode| inode.is_directory());
    Ok(is_directory && lookup::path_of(rows, ino)?.is_some())
}

/// Refuses the request unless the reader of `rows` has `right` on the inode `ino`.
pub(crate) fn require(rows: &dyn Rows, ino: Ino, right: Right) -> Result<(), ApplyError> {
    let Some(rights) = rows.rights() else {
        return Ok(());
    };
    let path = judged_path(rows, ino)?;
    if rights.allows(right, &path) {
        return Ok(());
    }
    // Only the root itself is at `/`; every other inode that counts as being there has no path to report.
    let has_path = ino == Ino::ROOT || !path.is_root();
    Err(match has_path && reach(rows, ino)? != Reach::Outside {
        true => Need::Entry(right).denial(rights, &path).into(),
        false => Refusal::FileGone { file: ino }.into(),
    })
}

/// Returns whether the reader of `rows` has `right` on the inode `ino`.
pub(crate) fn allows(rows: &dyn Rows, ino: Ino, right: Right) -> Result<bool, RowsError> {
    match rows.rights() {
        Some(rights) => Ok(rights.allows(right, &judged_path(rows, ino)?)),
        None => Ok(true),
    }
}

/// Stores the last path of an inode that is kept after it was unlinked. Without restricted keys nobody would read the row, so
/// it is then stored only for a file that `is_kept_open`, which may outlast the first grant.
pub(crate) fn remember_path(tx: &mut Tx<'_>, ino: Ino, path: &FsPath, is_kept_open: bool) -> Result<(), RowsError> {
    if !tx.predates(Added::Access) && (is_kept_open || keys::policy(tx.rows())?.is_some()) {
        tx.put(&FormerPathKey(ino), &FormerPath(path.clone()));
    }
    Ok(())
}

/// Returns whether `path` stands in for an unlinked file that a confined key may write. Clients open an upload there to get
/// chunks for the file. Nothing appears at the path, because a commit would need the right to create it.
pub(crate) fn is_stand_in(rows: &dyn Rows, path: &FsPath) -> Result<bool, RowsError> {
    let number = path.as_str().strip_prefix(STAND_IN_PREFIX);
    match (rows.rights(), number.and_then(|number| number.parse().ok())) {
        (Some(_), Some(number)) => allows(rows, Ino(number), Right::Write),
        _ => Ok(false),
    }
}

/// Refuses to take `chunk` from the chunk pool `pool` unless that belongs to the sender's key. Otherwise a key could append
/// another team's small file to one of its own, and read it there. A key that may write everything has nothing to gain.
pub(crate) fn require_own_pool(tx: &Tx<'_>, pool: Ino, chunk: ChunkId) -> Result<(), ApplyError> {
    if super::paths::allows(tx.rows(), Need::WRITE, &FsPath::root()) {
        return Ok(());
    }
    let owner = match lookup::upload(tx.rows(), pool)? {
        Some(upload) if upload.open.contains(&chunk) => tx.get(&SessionOwnerKey(upload.session))?,
        Some(_) | None => None,
    };
    match (owner, tx.command.sender()) {
        (Some(SessionOwner(owner)), Some(sender)) if owner == sender.key => Ok(()),
        _ => Err(Refusal::ChunkNotOpen { chunk }.into()),
    }
}

/// Returns the attributes of the inode `ino` without the secrets that the reader of `rows` may not see. After the upgrade nobody may,
/// because snapshots and the trash still have the files of keys that are valid.
pub(crate) fn without_secrets(rows: &dyn Rows, ino: Ino, mut attributes: Attributes) -> Result<Attributes, RowsError> {
    let is_secret = |name: &String| name.strip_prefix(HIDDEN_PREFIX).unwrap_or(name) == S3_SECRET_ATTRIBUTE;
    if attributes.extended.keys().any(is_secret) && (lookup::is_upgraded(rows)? || !allows(rows, ino, Right::Write)?) {
        attributes.extended.retain(|name, _| !is_secret(name));
    }
    Ok(attributes)
}
