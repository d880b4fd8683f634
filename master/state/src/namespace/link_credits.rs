//! Makes a file with hard links count once in each quota that contains any of its names.
//!
//! A total counts every name. A quota therefore has a *credit*: the bytes of all names below it except one for each file. Each file
//! records what it has added to the credits, so it can be recounted at any time. [`settle`] does that for the files that a command
//! has changed, so no other rule needs to know of credits.
//!
//! A directory that enters or leaves a quota takes names along without changing their files. Its tree is then recounted, by the same
//! command if it is small, and otherwise by the following ticks. Until then, a quota withholds as much credit as the tree may have
//! taken away.
//!
//! Invariant: a quota's use is exact while no recount is queued, and errs on the high side otherwise.

use std::collections::{BTreeMap, BTreeSet};

use gabion_protocol::ids::Ino;
use gabion_protocol::limits::{DEPTH_MAX, MUTATED_ROWS_MAX};

use super::quotas;
use super::totals::Weight;
use crate::store::key::{
    self, CreditedFile, CreditedFileKey, DentryKey, Inode, InodeKey, Key as _, Kind, LinkCreditKey, Parent, QuotaKey,
    Recount, RecountKey, TotalKey, Value as _,
};
use crate::store::rows::{Rows, RowsError, changes_of_kind};
use crate::store::tx::Tx;

/// The rows that one command reads to recount trees **[format]**.
const RECOUNT_ROWS: usize = 1000;

/// Returns how many bytes of the total of `directory` do not count against its quota.
pub(crate) fn of(rows: &dyn Rows, directory: Ino) -> Result<u64, RowsError> {
    let credit = key::get(rows, &LinkCreditKey(directory))?.unwrap_or_default();
    Ok(credit.bytes.saturating_sub(credit.withheld))
}

/// Queues a recount of the hard links that were created before the upgrade.
pub(crate) fn count_existing(tx: &mut Tx<'_>) -> Result<(), RowsError> {
    for (QuotaKey(directory), _) in key::scan_prefix(tx.rows(), QuotaKey::ALL, usize::MAX)? {
        let stage = Recount::ARRIVAL;
        tx.put(&RecountKey { stage, directory }, &Recount::of(directory));
    }
    Ok(())
}

/// Updates the credits for the changes of the command.
pub(crate) fn settle(tx: &mut Tx<'_>) -> Result<(), RowsError> {
    if !tx.is_upgraded() {
        return Ok(());
    }
    let (files, trees) = changes(tx)?;
    if files.is_empty() && trees.is_empty() {
        return Ok(());
    }
    let queued = first_queued(tx.base())?.map(|(row, _)| row.stage);
    let mut counter = Counter::new(tx)?;
    for (directory, change) in &trees {
        counter.tree_changed(*directory, change, queued)?;
    }
    for (ino, inode) in files {
        let updated = match queued.is_none() && trees.is_empty() {
            true => counter.update(ino, inode.as_ref())?,
            false => None,
        };
        let credits = updated.map_or_else(|| counter.count(inode.as_ref()), Ok)?;
        counter.store(ino, &credits, Cause::Command)?;
    }
    Ok(())
}

/// Continues the queued recounts. Returns whether more work is left.
pub(crate) fn recount_due(tx: &mut Tx<'_>) -> Result<bool, RowsError> {
    let mut counter = Counter::new(tx)?;
    while let Some((row, mut recount)) = first_queued(counter.tx.rows())? {
        if counter.spent >= RECOUNT_ROWS {
            return Ok(true);
        }
        counter.spent += 1;
        if row.stage == Recount::RELEASE {
            counter.withhold(row.directory, |_| 0)?;
        }
        counter.walk(&mut recount, RECOUNT_ROWS)?;
        counter.tx.set(&row, (!recount.path.is_empty()).then_some(&recount));
    }
    Ok(false)
}

fn first_queued(rows: &dyn Rows) -> Result<Option<(RecountKey, Recount)>, RowsError> {
    Ok(key::scan_prefix(rows, RecountKey::ALL, 1)?.pop())
}

/// The quotas that a directory's tree has left and entered.
#[derive(Default)]
struct TreeChange {
    left: BTreeSet<Ino>,
    entered: BTreeSet<Ino>,
}

/// The linked files that a command has changed or deleted, and the directories that it has moved or whose quota it has set or cleared.
type Changed = (Vec<(Ino, Option<Inode>)>, BTreeMap<Ino, TreeChange>);

fn changes(tx: &Tx<'_>) -> Result<Changed, RowsError> {
    let (mut files, mut trees): Changed = Changed::default();
    for (row, value) in changes_of_kind(tx.changes(), Kind::Inode as u8) {
        let InodeKey(ino) = key::decode(row)?;
        let inode = value.as_deref().map(Inode::decode).transpose();
        match inode.map_err(|why| key::corrupt(row, why))? {
            Some(new) if new.is_directory() => {
                if let Some(old) = key::get(tx.base(), &InodeKey(ino))?.filter(|old| old.parent != new.parent) {
                    let before = QuotasAbove::new(tx.base())?.of(tx.base(), old.parent.ino)?;
                    let after = QuotasAbove::new(tx.rows())?.of(tx.rows(), new.parent.ino)?;
                    let (left, entered) = (&before - &after, &after - &before);
                    trees.insert(ino, TreeChange { left, entered });
                }
            }
            Some(new) if new.posix.was_linked => files.push((ino, Some(new))),
            None if tx.get(&CreditedFileKey(ino))?.is_some() => files.push((ino, None)),
            Some(_) | None => {}
        }
    }
    for (row, value) in changes_of_kind(tx.changes(), Kind::Quota as u8) {
        let QuotaKey(directory) = key::decode(row)?;
        match (key::get(tx.base(), &QuotaKey(directory))?, value) {
            (None, Some(_)) => trees.entry(directory).or_default().entered.insert(directory),
            (Some(_), None) => trees.entry(directory).or_default().left.insert(directory),
            _ => false,
        };
    }
    Ok((files, trees))
}

/// Finds the quotas at and above directories, and reads each directory only once.
struct QuotasAbove {
    are_in_use: bool,
    /// The parent of each directory, and whether the directory has a quota.
    known: BTreeMap<Ino, (Ino, bool)>,
}

impl QuotasAbove {
    fn new(rows: &dyn Rows) -> Result<Self, RowsError> {
        let (are_in_use, known) = (quotas::in_use(rows)?.quotas > 0, BTreeMap::new());
        Ok(Self { are_in_use, known })
    }

    /// The climb ends at the root, or at a directory that has been removed.
    fn of(&mut self, rows: &dyn Rows, mut directory: Ino) -> Result<BTreeSet<Ino>, RowsError> {
        let mut found = BTreeSet::new();
        for _ in 0..=DEPTH_MAX {
            if !self.are_in_use || directory == Parent::NOWHERE {
                break;
            }
            let (parent, has_quota) = match self.known.get(&directory) {
                Some(known) => *known,
                None => {
                    let inode = key::get(rows, &InodeKey(directory))?.filter(|_| directory != Ino::ROOT);
                    let parent = inode.map_or(Parent::NOWHERE, |inode| inode.parent.ino);
                    (parent, key::get(rows, &QuotaKey(directory))?.is_some())
                }
            };
            self.known.insert(directory, (parent, has_quota));
            found.extend(has_quota.then_some(directory));
            directory = parent;
        }
        Ok(found)
    }
}

/// Why a file is counted.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Cause {
    /// The command has changed it.
    Command,
    /// Its tree is being recounted, so the credit that it loses has been withheld already.
    Recount,
}

struct Counter<'t, 'b> {
    tx: &'t mut Tx<'b>,
    above: QuotasAbove,
    /// The rows that have been read so far, approximately.
    spent: usize,
}

impl<'t, 'b> Counter<'t, 'b> {
    fn new(tx: &'t mut Tx<'b>) -> Result<Self, RowsError> {
        let above = QuotasAbove::new(tx.rows())?;
        Ok(Self { tx, above, spent: 0 })
    }

    /// Recounts the tree of `directory` if `change` can affect a credit, and queues the rest if the tree is large. `queued` is the
    /// stage of the first queued recount. Any tree that moves meanwhile might escape that recount, so it gets one too.
    fn tree_changed(&mut self, directory: Ino, change: &TreeChange, queued: Option<u8>) -> Result<(), RowsError> {
        let bytes = key::get(self.tx.base(), &TotalKey(directory))?.map_or(0, |total| total.bytes);
        let mut withheld = Vec::new();
        for &quota in &change.left {
            if let Some(credit) = self.tx.get(&LinkCreditKey(quota))? {
                self.withhold(quota, |earlier| earlier.saturating_add(bytes))?;
                withheld.push((quota, credit.withheld));
            }
        }
        let stage = match queued {
            _ if !withheld.is_empty() => Recount::DEPARTURE,
            Some(Recount::DEPARTURE) => Recount::DEPARTURE,
            None if change.entered.is_empty() => return Ok(()),
            Some(_) | None => Recount::ARRIVAL,
        };
        // A tree that fits its new quota only with its credit would be refused, so more work is worthwhile.
        let is_tight = quotas::bytes_left(self.tx.rows(), &Vec::from_iter(change.entered.iter().copied()))? == Some(0);
        let mut recount = Recount::of(directory);
        self.walk(&mut recount, if is_tight { MUTATED_ROWS_MAX } else { RECOUNT_ROWS })?;
        if recount.path.is_empty() {
            let mut earlier = withheld.into_iter();
            return earlier.try_for_each(|(quota, bytes)| self.withhold(quota, |_| bytes));
        }
        self.tx.put(&RecountKey { stage, directory }, &recount);
        for (directory, _) in withheld {
            let stage = Recount::RELEASE;
            self.tx.put(&RecountKey { stage, directory }, &Recount::default());
        }
        Ok(())
    }

    fn withhold(&mut self, quota: Ino, change: impl FnOnce(u64) -> u64) -> Result<(), RowsError> {
        if let Some(mut credit) = self.tx.get(&LinkCreditKey(quota))? {
            credit.withheld = change(credit.withheld);
            self.tx.put(&LinkCreditKey(quota), &credit);
        }
        Ok(())
    }

    /// Counts the linked files of a tree, depth first, until the command has read `limit` rows.
    fn walk(&mut self, recount: &mut Recount, limit: usize) -> Result<(), RowsError> {
        const PAGE: usize = 64;
        while self.spent < limit
            && let Some((directory, after)) = recount.path.pop()
        {
            let (from, to) = DentryKey::range_after(directory, &after);
            let page = key::scan::<DentryKey>(self.tx.rows(), &from, &to, PAGE)?;
            let (count, mut has_more) = (page.len(), page.len() == PAGE);
            let (mut last, mut below) = (after, None);
            self.spent += 1;
            for (number, (row, entry)) in (1..).zip(page) {
                (last, self.spent) = (row.name, self.spent + 1);
                let inode = self.tx.require(&InodeKey(entry.ino))?;
                if inode.has_several_names() {
                    let credits = self.count(Some(&inode))?;
                    self.store(entry.ino, &credits, Cause::Recount)?;
                }
                if entry.directory || self.spent >= limit {
                    (below, has_more) = (entry.directory.then_some(entry.ino), has_more || number < count);
                    break;
                }
            }
            recount.path.extend(has_more.then_some((directory, last)));
            recount.path.extend(below.map(|below| (below, String::new())));
        }
        Ok(())
    }

    /// Returns what a file adds to the credits, from all of its names.
    fn count(&mut self, inode: Option<&Inode>) -> Result<CreditedFile, RowsError> {
        let (mut seen, mut credits) = (BTreeSet::new(), CreditedFile::default());
        let Some(inode) = inode else { return Ok(credits) };
        let (length, known) = (Weight::of_file(inode).bytes, self.above.known.len());
        for name in inode.names().filter(|_| length > 0) {
            for quota in self.above.of(self.tx.rows(), name.ino)? {
                if !seen.insert(quota) {
                    let credit = credits.0.entry(quota).or_default();
                    *credit = credit.saturating_add(length);
                }
            }
        }
        self.spent += self.above.known.len() - known + inode.posix.other_names.len() / 16;
        Ok(credits)
    }

    /// Does what [`Self::count`] does from the names that the command has changed, so that a further link costs no more than the
    /// first ones. Returns `None` if those do not suffice. The file's credits must have been exact before the command.
    fn update(&mut self, ino: Ino, new: Option<&Inode>) -> Result<Option<CreditedFile>, RowsError> {
        let old = key::get(self.tx.base(), &InodeKey(ino))?;
        let length = |inode: &Inode| Weight::of_file(inode).bytes;
        let Some((old, new)) = old.as_ref().zip(new).filter(|(old, new)| length(old) == length(new)) else {
            return Ok(None);
        };
        let (mut by_directory, mut by_quota) = (BTreeMap::<Ino, i64>::new(), BTreeMap::<Ino, i64>::new());
        for (inode, step) in [(old, -1), (new, 1)] {
            inode
                .names()
                .for_each(|name| *by_directory.entry(name.ino).or_default() += step);
        }
        for (directory, names) in by_directory.into_iter().filter(|(_, names)| *names != 0) {
            for quota in self.above.of(self.tx.rows(), directory)? {
                *by_quota.entry(quota).or_default() += names;
            }
        }
        let mut credits = self.tx.get(&CreditedFileKey(ino))?.unwrap_or_default();
        for (quota, names) in by_quota {
            let bytes = length(new).saturating_mul(names.unsigned_abs());
            match credits.0.get_mut(&quota) {
                Some(credit) if names > 0 => *credit = credit.saturating_add(bytes),
                Some(credit) => *credit = credit.saturating_sub(bytes),
                // The quota may or may not have had one name already.
                None if names > 0 => return Ok(None),
                None => {}
            }
        }
        credits.0.retain(|_, credit| *credit > 0);
        Ok(Some(credits))
    }

    /// Replaces what the file `ino` adds to the credits.
    fn store(&mut self, ino: Ino, new: &CreditedFile, cause: Cause) -> Result<(), RowsError> {
        let old = self.tx.get(&CreditedFileKey(ino))?.unwrap_or_default();
        if old == *new {
            return Ok(());
        }
        for &quota in BTreeSet::from_iter(old.0.keys().chain(new.0.keys())) {
            let [before, after] = [&old, new].map(|credits| credits.0.get(&quota).copied().unwrap_or(0));
            let mut credit = self.tx.get(&LinkCreditKey(quota))?.unwrap_or_default();
            credit.bytes = credit.bytes.saturating_sub(before).saturating_add(after);
            if cause == Cause::Recount {
                credit.withheld = credit.withheld.saturating_sub(before.saturating_sub(after));
            }
            self.tx
                .set(&LinkCreditKey(quota), (credit.bytes > 0).then_some(&credit));
            self.spent += 1;
        }
        self.tx.set(&CreditedFileKey(ino), (!new.0.is_empty()).then_some(new));
        Ok(())
    }
}
