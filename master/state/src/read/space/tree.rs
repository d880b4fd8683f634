//! Divides the space that one tree takes among its files, versions, trash and snapshots, and among its subdirectories.
//!
//! This follows the sample of [`breakdown`] to the paths that its chunks have, or had when they were removed or pinned.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Range;

use gabion_protocol::ids::{ChunkId, Ino, ServerId};
use gabion_protocol::limits::DEPTH_MAX;
use gabion_protocol::messages::master::{TreeParts, TreeSpace, VERSION_SEPARATOR, VERSIONS_DIRECTORY};
use gabion_protocol::path::FsPath;

use super::breakdown::{self, ForEach, each};
use super::holders::Holder;
use crate::history::{self, SnapshotScope, inode_of, lookup};
use crate::store::key::{self, ExtentKey, HistoryKey, Inode, InodeKey, Key as _, Revision, TrashKey};
use crate::store::rows::{Rows, RowsError};

/// The most subdirectories in a result.
const DIRECTORIES_MAX: usize = 100;

/// What keeps a chunk in the tree, and the subdirectory in which it does, if any.
type Claim = (Holder, Option<String>);

/// Returns the space that the tree at `top` takes on the servers that `count`. That path has no symlinks, and need not exist any more.
/// The caller sets the time of the count.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn measure(
    rows: &dyn Rows,
    for_each: ForEach<'_>,
    counts: &dyn Fn(ServerId) -> bool,
    (top, sample_size): (&FsPath, usize),
) -> Result<TreeSpace, RowsError> {
    let (sample, _) = breakdown::draw(for_each, counts, sample_size)?;
    let (is_exact, chunks) = (sample.is_complete(), sample.into_weights());
    let (mut claims, scope) = (BTreeMap::<ChunkId, Claim>::new(), SnapshotScope::new(rows)?);
    let mut finder = Finder { rows, top, scope };
    each(for_each, ExtentKey::ALL, |row: ExtentKey, extent| {
        let known = claims.get(&extent.chunk).map(|(holder, _)| *holder);
        if chunks.contains_key(&extent.chunk) && known != Some(Holder::Files) {
            let claim = match finder.present(row.ino)? {
                None if known.is_none() => finder.pinned(row.ino, extent.since..Revision::MAX)?,
                claim => claim.filter(|(holder, _)| Some(*holder) > known),
            };
            claims.extend(claim.map(|claim| (extent.chunk, claim)));
        }
        Ok(())
    })?;
    each(for_each, &HistoryKey::extents(), |row: HistoryKey, past| {
        if let Some((chunk, ino)) = past.chunk(&row.key)?.zip(inode_of(&row.key))
            && chunks.contains_key(&chunk)
            && !claims.contains_key(&chunk)
        {
            claims.extend(finder.pinned(ino, past.since..row.until)?.map(|claim| (chunk, claim)));
        }
        Ok(())
    })?;

    let (mut total, mut directories) = (TreeParts::default(), BTreeMap::<String, TreeParts>::new());
    for (chunk, (holder, directory)) in claims {
        let own = directory.map(|name| directories.entry(name).or_default());
        for parts in own.into_iter().chain([&mut total]) {
            *match holder {
                Holder::Files | Holder::Open => &mut parts.files,
                Holder::Versions => &mut parts.versions,
                Holder::Trash => &mut parts.trash,
                Holder::Snapshots | Holder::Garbage => &mut parts.snapshots,
            } += chunks[&chunk].0;
        }
    }
    let mut directories = Vec::from_iter(directories);
    directories.sort_by_key(|(_, parts)| Reverse(parts.sum()));
    directories.truncate(DIRECTORIES_MAX);
    Ok(TreeSpace {
        counted_at_ms: 0,
        is_exact,
        total,
        directories,
    })
}

struct Finder<'a> {
    rows: &'a dyn Rows,
    top: &'a FsPath,
    scope: SnapshotScope<'a>,
}

impl Finder<'_> {
    /// Returns the strongest claim that the names of the file `ino` have, including those in the trash.
    fn present(&self, ino: Ino) -> Result<Option<Claim>, RowsError> {
        let Some(inode) = key::get(self.rows, &InodeKey(ino))? else {
            return Ok(None);
        };
        let climbs = inode.names().map(|name| lookup::climb(self.rows, name.clone()));
        let mut best = None;
        for climb in climbs.chain((!inode.has_name()).then(|| Ok((ino, String::new())))) {
            let claim = match climb? {
                (Ino::ROOT, path) if is_old(&inode) => self.claim(Holder::Versions, &inode, &path),
                (Ino::ROOT, path) => self.claim(Holder::Files, &inode, &path),
                (removed, below) => key::get(self.rows, &TrashKey(removed))?
                    .and_then(|record| self.claim(Holder::Trash, &inode, &format!("{}{below}", record.path))),
            };
            best = best.max(claim);
        }
        Ok(best)
    }

    /// Returns the claim of the newest snapshot that has seen the file `ino` `during` these revisions.
    fn pinned(&mut self, ino: Ino, during: Range<Revision>) -> Result<Option<Claim>, RowsError> {
        let Some(pin) = self.scope.newest(ino, during)? else {
            return Ok(None);
        };
        let then = |ino| history::get(self.rows, &InodeKey(ino), Some(pin.moment));
        let Some((inode, root)) = then(ino)?.zip(lookup::path_of(self.rows, pin.root)?) else {
            return Ok(None);
        };
        for name in inode.names() {
            let (mut at, mut below) = (name.ino, format!("/{}", name.name));
            for _ in 0..DEPTH_MAX {
                let directory = if at == pin.root || at == Ino::ROOT {
                    None
                } else {
                    then(at)?
                };
                let Some(Inode { parent, .. }) = directory else { break };
                (at, below) = (parent.ino, format!("/{}{below}", parent.name));
            }
            let path = format!("{}{below}", root.trim_end_matches('/'));
            if let Some(claim) = self.claim(Holder::Snapshots, &inode, &path).filter(|_| at == pin.root) {
                return Ok(Some(claim));
            }
        }
        Ok(None)
    }

    /// Returns the claim of a file at `path`, if that is in the tree. An old version counts at the path that it is a version of.
    fn claim(&self, holder: Holder, inode: &Inode, path: &str) -> Option<Claim> {
        let mut path = path.to_owned();
        if is_old(inode) {
            let key = path.split(VERSION_SEPARATOR).next()?.trim_end_matches('/');
            path = key.replacen(&format!("/{VERSIONS_DIRECTORY}/"), "/", 1);
        }
        let below = path.strip_prefix(self.top.as_str().trim_end_matches('/'))?;
        let below = if below.is_empty() {
            below
        } else {
            below.strip_prefix('/')?
        };
        Some((holder, below.split_once('/').map(|(name, _)| name.to_owned())))
    }
}

fn is_old(inode: &Inode) -> bool {
    inode.stored_version().is_some_and(|version| version.is_old)
}
