//! What leases on directories need from the rows. The leases themselves exist only in the leader's memory. The rows name the
//! processes that may hold any, so that the next leader knows whom to wait for.

mod effects;

use gabion_protocol::access::Reach;
use gabion_protocol::ids::{Incarnation, Ino};
use gabion_protocol::messages::master::{AttributeFilter, Metadata};

use crate::access::inodes;
use crate::history::lookup;
use crate::read::{Place, metadata};
use crate::store::key::{
    self, Delegation, DelegationKey, DentryKey, InodeKey, Key as _, Revision, Subscriber, SubscriberKey,
};
use crate::store::reply::Outcome;
use crate::store::rows::{Rows, RowsError};
use crate::store::tx::Tx;
pub use effects::{Effects, RightsChange};

/// Records that `process` may hold leases.
pub(crate) fn subscribe(tx: &mut Tx<'_>, process: Incarnation) -> Result<Outcome, RowsError> {
    let (key, since) = (SubscriberKey(process.0), tx.moment());
    if tx.get(&key)?.is_none() {
        tx.put(&key, &Subscriber { since });
    }
    Ok(Outcome::Done)
}

/// Removes the subscribers that have `ended`, unless they have subscribed again since.
pub(crate) fn unsubscribe(tx: &mut Tx<'_>, ended: &[(Incarnation, Revision)]) -> Result<Outcome, RowsError> {
    for (process, since) in ended {
        let key = SubscriberKey(process.0);
        if tx.get(&key)?.is_some_and(|row| row.since == *since) {
            tx.delete(&key);
        }
    }
    Ok(Outcome::Done)
}

/// Returns the processes that may hold leases, each with the revision at which it has subscribed.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn subscribers(rows: &dyn Rows) -> Result<Vec<(Incarnation, Revision)>, RowsError> {
    let all = key::scan_prefix::<SubscriberKey>(rows, SubscriberKey::ALL, usize::MAX)?;
    Ok(all
        .into_iter()
        .map(|(key, row)| (Incarnation(key.0), row.since))
        .collect())
}

/// Returns the directories from the root to `directory`, if the reader of `rows` may lease it. It must be in the live tree, inside
/// the reader's grants, and outside of all delegations.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn leasable_path(rows: &dyn Rows, directory: Ino) -> Result<Option<Vec<Ino>>, RowsError> {
    if !key::get(rows, &InodeKey(directory))?.is_some_and(|inode| inode.is_directory()) {
        return Ok(None);
    }
    let mut path = lookup::above(rows, directory)?;
    path.reverse();
    path.push(directory);
    for ino in &path {
        match key::get(rows, &DelegationKey(*ino))? {
            Some(Delegation::Here { .. }) => return Ok(None),
            Some(Delegation::Below(_)) => {}
            None => break,
        }
    }
    Ok((path[0] == Ino::ROOT && inodes::reach(rows, directory)? == Reach::Inside).then_some(path))
}

/// Returns what a mount's lookup of `entry` finds.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn look_up(rows: &dyn Rows, entry: &DentryKey) -> Result<Option<Metadata>, RowsError> {
    let Some(dentry) = key::get(rows, entry)? else {
        return Ok(None);
    };
    let place = Place::read(rows, dentry.ino, None)?.named(entry.parent, &entry.name);
    metadata::of_place(rows, &entry.name, &place, &AttributeFilter::for_stat()).map(Some)
}

/// Returns what a mount's `stat` of `directory` finds.
///
/// # Errors
/// [`RowsError`] if the store fails, a row is damaged, or the directory does not exist.
pub fn stat(rows: &dyn Rows, directory: Ino) -> Result<Metadata, RowsError> {
    metadata::of_inode(rows, directory, false, &AttributeFilter::for_stat())
}
