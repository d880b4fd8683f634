//! Decides whether a request must wait until a delegation has been returned.
//!
//! A request conflicts with another client's delegation if it has read anything below the delegated directory. That includes a
//! request that was refused, because a missing file may be in the holder's queue. Reading the directory's own inode is no
//! conflict, so its parent can be listed. Some commands conflict with their sender's own delegations too: see [`of_changes`].
//! [`backlogs`] has the exceptions for a queue that waits for free space.

use std::collections::{BTreeMap, BTreeSet};

use gabion_protocol::ids::{HolderId, Incarnation, Ino};
use gabion_protocol::limits::DEPTH_MAX;
use gabion_protocol::messages::master::{MetadataRead, Query, SnapshotQuery, TrashRef, WriteBack};

use super::footprint::Footprint;
use super::{backlogs, delegations};
use crate::features::mirror_guard;
use crate::history::{inode_of, pins};
use crate::migrate::levels::Added;
use crate::store::client_command::{ClientCommand, ClientRequest, Removal, rules};
use crate::store::key::{self, AttributesKey, Delegation, DelegationKey, InodeKey, Kind, SessionHolderKey, TotalKey};
use crate::store::reply::{Outcome, Refusal};
use crate::store::rows::{Rows, RowsError, changes_of_kind};
use crate::store::tx::{ApplyError, Tx};

/// A delegation that covers a directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Cover {
    directory: Ino,
    holder: HolderId,
    process: Incarnation,
}

/// Finds the delegations that cover directories, and climbs from each directory only once.
struct Covers<'a> {
    rows: &'a dyn Rows,
    known: BTreeMap<Ino, Option<Cover>>,
}

impl<'a> Covers<'a> {
    fn new(rows: &'a dyn Rows) -> Self {
        let known = BTreeMap::new();
        Self { rows, known }
    }

    /// Returns the delegation that covers the entries of `directory`.
    fn of(&mut self, mut directory: Ino) -> Result<Option<Cover>, RowsError> {
        let mut climbed = Vec::new();
        let cover = loop {
            if let Some(known) = self.known.get(&directory) {
                break *known;
            }
            climbed.push(directory);
            match key::get(self.rows, &DelegationKey(directory))? {
                Some(Delegation::Here { holder, process }) => {
                    break Some(Cover {
                        directory,
                        holder,
                        process,
                    });
                }
                Some(Delegation::Below(_)) => break None,
                None => {}
            }
            match key::get(self.rows, &InodeKey(directory))? {
                Some(inode) if inode.has_name() && climbed.len() <= DEPTH_MAX => directory = inode.parent.ino,
                Some(_) | None => break None,
            }
        };
        self.known.extend(climbed.into_iter().map(|below| (below, cover)));
        Ok(cover)
    }

    /// Returns a delegated directory below which `footprint` lies, unless it `is_own`. A request may pass a stalled queue if it
    /// `removes` nothing but these inodes, and changes nothing else.
    fn foreign(
        &mut self,
        footprint: &Footprint,
        removes: Option<&[Ino]>,
        is_own: impl Fn(&Cover) -> bool,
    ) -> Result<Option<Ino>, RowsError> {
        let mut directories = footprint.directories.clone();
        for ino in &footprint.inodes {
            // If its entries were read, the climb from there passes its parent.
            if !directories.contains(ino)
                && let Some(inode) = key::get(self.rows, &InodeKey(*ino))?
            {
                directories.extend(inode.names().map(|name| name.ino));
            }
        }
        let mut passed = BTreeSet::new();
        for directory in directories {
            let Some(cover) = self
                .of(directory)?
                .filter(|cover| !is_own(cover) && passed.insert(cover.directory))
            else {
                continue;
            };
            match removes.zip(backlogs::of(self.rows, cover.holder, cover.directory)?) {
                Some((removed, backlog)) if !backlogs::is_in_the_way(self.rows, &backlog, footprint, removed)? => {}
                Some(_) | None => return Ok(Some(cover.directory)),
            }
        }
        Ok(None)
    }
}

/// Returns whether the answer to `query` depends on names or files. Totals, the whole trash and reports for operators may lag instead.
#[must_use]
#[rustfmt::skip]
pub fn reads_files(query: &Query) -> bool {
    use Query as Is;
    match query {
        Is::Stat { .. } | Is::List { .. } | Is::Resolve { .. } | Is::Place { .. } | Is::Attributes { .. } | Is::Locate { .. }
        | Is::Keys { .. } | Is::Versions { .. } | Is::Quota { .. } | Is::GrowthLeft { .. } | Is::CheckRight { .. }
        | Is::LocateEach { .. } | Is::Metadata(_) | Is::FormerDirectory { .. } | Is::RemovedDirectories { .. } => true,
        Is::History { .. } | Is::LinkQuotas { .. } | Is::TrashBelow { .. } => true,
        Is::Trashed { what } => !matches!(what, TrashRef::Ino(_)),
        // The console reads the file itself afterwards.
        Is::PublicLinks(_) => false,
        Is::Mirror(_) | Is::AboutSnapshots(SnapshotQuery::Displaced) => false,
        Is::Snapshots { path, .. } => path.is_some(),
        Is::AboutSnapshots(SnapshotQuery::Details { path, .. } | SnapshotQuery::Schedules { path, .. }) => path.is_some(),
        Is::AboutSnapshots(SnapshotQuery::Diff { older, newer, .. }) => !(older.is_in_snapshot() && newer.is_in_snapshot()),
        Is::S3Keys { .. } | Is::S3KeyNames { .. } => false,
        Is::Trash { .. } | Is::Rights | Is::Status | Is::Reclaimable | Is::ErasureSavings | Is::Chunk { .. }
        | Is::Troubled { .. } | Is::Repairs | Is::Servers | Is::ServerPlan { .. } | Is::BalancePlan | Is::Merges
        | Is::StateHash { .. } | Is::Stripe { .. } | Is::ServerEstimate { .. } => false,
    }
}

/// Returns a directory at or below which all delegations must end before `process` may get its answer to `query`.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn of_query(
    rows: &dyn Rows,
    query: &Query,
    mut footprint: Footprint,
    process: Option<Incarnation>,
) -> Result<Option<Ino>, RowsError> {
    match query {
        // An open file is found by its inode if its path leads elsewhere.
        Query::Locate { ino, .. } => footprint.inodes.extend(*ino),
        // This listing does not claim to be complete, and leaves out the inodes of the backlog.
        Query::Metadata(query) if matches!(query.read, MetadataRead::ListStored { .. }) => {
            for directory in std::mem::take(&mut footprint.listed) {
                let queued = backlogs::inodes(rows, directory, footprint.inodes.iter().copied())?;
                footprint.inodes = &footprint.inodes - &queued;
            }
        }
        // A diff leaves out the directories whose totals show no change.
        Query::AboutSnapshots(SnapshotQuery::Diff { .. }) => {
            if let Some(directory) = first_with_delegations(rows, std::mem::take(&mut footprint.totals), |_| Ok(true))?
            {
                return Ok(Some(directory));
            }
        }
        // A holder may have queued removals at or below the path, even in a directory above it. This also applies if the key is
        // refused, because the client then searches the whole trash.
        Query::TrashBelow { path, .. }
        | Query::Trashed {
            what: TrashRef::Path(path) | TrashRef::Within { path, .. } | TrashRef::Through { path, .. },
        } => {
            let (mut directory, mut is_found) = (Ino::ROOT, true);
            for name in path.names() {
                match key::get(rows, &key::DentryKey::new(directory, name))? {
                    Some(entry) if entry.directory => directory = entry.ino,
                    Some(_) | None => {
                        is_found = false;
                        break;
                    }
                }
            }
            footprint.directories.extend([directory]);
            for (delegated, _) in delegations::at_or_below(rows, directory)?
                .into_iter()
                .filter(|_| is_found)
            {
                footprint.directories.extend([delegated]);
            }
        }
        // A listing of keys leaves out those whose totals show no files.
        Query::Keys { .. } | Query::Versions { .. } => {
            let may_be_empty = |directory| has_only_delegated_files(rows, directory);
            if let Some(directory) = first_with_delegations(rows, std::mem::take(&mut footprint.totals), may_be_empty)?
            {
                return Ok(Some(directory));
            }
        }
        _ => {}
    }
    let removes: Option<&[Ino]> = (!matches!(query, Query::Keys { .. } | Query::Versions { .. })).then_some(&[]);
    Covers::new(rows).foreign(&footprint, removes, |cover| Some(cover.process) == process)
}

/// Returns whether every file below `directory` lies in a delegation.
fn has_only_delegated_files(rows: &dyn Rows, directory: Ino) -> Result<bool, RowsError> {
    let files = |ino| key::require(rows, &TotalKey(ino)).map(|total| total.files);
    let delegated = delegations::at_or_below(rows, directory)?
        .into_iter()
        .map(|(ino, _)| files(ino));
    Ok(files(directory)? <= delegated.sum::<Result<u64, _>>()?)
}

/// Refuses a command that has read `footprint` and ended with `result`, if it conflicts with a delegation in `before`.
pub(crate) fn check_command(
    before: &dyn Rows,
    tx: &mut Tx<'_>,
    request: &ClientRequest,
    footprint: Footprint,
    result: Result<Outcome, ApplyError>,
) -> Result<Outcome, ApplyError> {
    // A request for a delegation is refused instead of recalling another one.
    let is_exempt = matches!(&request.op, ClientCommand::WriteBack(step) if !matches!(step, WriteBack::Store { .. }))
        || matches!(request.op, ClientCommand::Holder(_));
    if is_exempt || matches!(result, Err(ApplyError::Rows(_))) {
        return result;
    }
    let own = key::get(before, &SessionHolderKey(request.request.session))?.map(|joined| joined.0);
    let mut covers = Covers::new(before);
    let may_pass_stall = match request.op {
        ClientCommand::RemoveSnapshot { .. } => !tx.predates(Added::DelegatedSnapshots),
        _ => only_removes(&request.op),
    };
    let removes = (result.is_ok() && may_pass_stall).then(|| changed(tx, Kind::Inode).collect::<Vec<_>>());
    let removes_tree = rules(&request.op).removal == Some(Removal::Tree);
    let conflict = match covers.foreign(&footprint, removes.as_deref(), |cover| Some(cover.holder) == own)? {
        None if result.is_ok() => match of_changes(&mut covers, tx)? {
            // The removed directory is the only inode that such a command changes.
            Some(removed) if removes_tree && backlogs::end_removed(before, tx, removed)? => None,
            conflict => conflict,
        },
        conflict => conflict,
    };
    conflict.map_or(result, |directory| Err(Refusal::Delegated { directory }.into()))
}

/// Refuses a command of the leader whose changes conflict with a delegation.
pub(crate) fn check_changes(tx: &Tx<'_>) -> Result<(), ApplyError> {
    match of_changes(&mut Covers::new(tx.base()), tx)? {
        Some(directory) => Err(Refusal::Delegated { directory }.into()),
        None => Ok(()),
    }
}

/// Returns whether `op` does nothing but remove entries or a snapshot.
#[must_use]
pub fn only_removes(op: &ClientCommand) -> bool {
    rules(op).removal.is_some()
}

/// Returns the inodes for which `tx` has written a row of this `kind`.
fn changed<'a>(tx: &'a Tx<'_>, kind: Kind) -> impl Iterator<Item = Ino> + 'a {
    let stored = changes_of_kind(tx.changes(), kind as u8).filter(|(_, value)| value.is_some());
    stored.filter_map(|(key, _)| inode_of(key))
}

/// Returns a directory whose delegations are in the way of the changes in `tx`, whoever holds them.
///
/// A holder relies on the path of its directory, on the permissions along that path, on its quotas, and on no directory below
/// gaining a snapshot. A snapshot or a copy of a tree must also include what the holder has queued.
fn of_changes(covers: &mut Covers<'_>, tx: &Tx<'_>) -> Result<Option<Ino>, RowsError> {
    let before = covers.rows;
    // These must not lie below a delegated directory either.
    let mut trees: Vec<Ino> = changed(tx, Kind::Quota).collect();
    // The pin of a copy of files serves only to read its sources, and reading one recalls the delegation in which it lies.
    if !tx.is_upgraded() || changed(tx, Kind::FileCopy).next().is_none() {
        trees.extend(pins::added(tx)?);
    }
    if tx.changes().contains_key(&key::Key::row_key(&key::ReadOnlyTreesKey)) {
        trees.extend(mirror_guard::read_only_trees(tx.rows())?);
    }
    for tree in &trees {
        if let Some(cover) = covers.of(*tree)? {
            return Ok(Some(cover.directory));
        }
    }
    let matters = |directory| Ok(trees.contains(&directory) || !is_touched_ancestor(before, tx, directory)?);
    let directories = trees.iter().copied().chain(changed(tx, Kind::Inode));
    if let Some(directory) = first_with_delegations(before, directories, matters)? {
        return Ok(Some(directory));
    }
    // A directory that is moved in may bring snapshots along.
    for ino in changed(tx, Kind::Inode) {
        if let Some(old) = key::get(before, &InodeKey(ino))?.filter(|old| old.is_directory() && old.has_name())
            && let Some(new) = tx.get(&InodeKey(ino))?
            && let Some(cover) = covers.of(new.parent.ino)?
            && covers.of(old.parent.ino)? != Some(cover)
        {
            return Ok(Some(cover.directory));
        }
    }
    Ok(None)
}

/// Returns whether `directory` lies above a delegation, and `tx` changes nothing of it that the holder relies on, such as its times.
fn is_touched_ancestor(before: &dyn Rows, tx: &Tx<'_>, directory: Ino) -> Result<bool, RowsError> {
    let relied_on = |rows: &dyn Rows| {
        let inode = key::require(rows, &InodeKey(directory))?;
        let key::Attributes {
            owner, group, extended, ..
        } = key::get(rows, &AttributesKey(directory))?.unwrap_or_default();
        Ok::<_, RowsError>((inode.parent, inode.mode, inode.versions, owner, group, extended))
    };
    let is_above = matches!(key::get(before, &DelegationKey(directory))?, Some(Delegation::Below(_)));
    Ok(tx.is_upgraded() && is_above && relied_on(before)? == relied_on(tx.rows())?)
}

/// Returns the first of `directories` that is delegated or lies above a delegated one, and that `matters`.
fn first_with_delegations(
    rows: &dyn Rows,
    directories: impl IntoIterator<Item = Ino>,
    matters: impl Fn(Ino) -> Result<bool, RowsError>,
) -> Result<Option<Ino>, RowsError> {
    for directory in directories {
        if key::get(rows, &DelegationKey(directory))?.is_some() && matters(directory)? {
            return Ok(Some(directory));
        }
    }
    Ok(None)
}
