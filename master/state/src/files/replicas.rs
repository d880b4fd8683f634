//! Changing how many replicas a file's chunks should have, after its upload.
//!
//! Only the wanted number changes here: repair then makes the missing replicas, and drops those that are surplus. The
//! file's inode takes the number at once, its chunks in steps; what is written meanwhile has it already.
//!
//! A chunk that other extents name too, or that a snapshot shows, keeps the highest number that was ever asked for: a
//! command for one file must not take replicas away from another one. So a chunk whose extent was split may keep more
//! replicas than its file wants.
//!
//! An encoded chunk stays encoded as long as its stripe survives as many failures as the wanted replicas would. Otherwise it is
//! decoded.

use gabion_protocol::ids::Ino;
use gabion_protocol::limits::BATCH_ROWS_MAX;

use crate::chunks;
use crate::cluster::settings;
use crate::history::SnapshotScope;
use crate::namespace::names;
use crate::store::hooks::Intent;
use crate::store::key::{self, Body, ChunkKey, ExtentKey, InodeKey, Key as _};
use crate::store::reply::{Outcome, Refusal};
use crate::store::tx::{ApplyError, Tx};

/// Sets the wanted number of replicas to `asked` for a file, and for at most [`BATCH_ROWS_MAX`] of its chunks from the
/// offset `from` on.
pub(crate) fn set(tx: &mut Tx<'_>, file: Ino, asked: u8, from: u64) -> Result<Outcome, ApplyError> {
    if !settings::replicas_fit(asked) {
        return Err(Refusal::Replicas { asked }.into());
    }
    if asked < names::reachable(tx, file)?.replicas {
        tx.hooks().may_change(tx, Intent::ReduceReplicas(file))?;
    }
    let (begin, end) = ExtentKey::range_from(file, from);
    let mut extents = key::scan::<ExtentKey>(tx.rows(), &begin, &end, BATCH_ROWS_MAX + 1)?;
    let next = extents.get(BATCH_ROWS_MAX).map(|(key, _)| key.offset);
    extents.truncate(BATCH_ROWS_MAX);
    let mut scope = SnapshotScope::new(tx.base())?;
    for (key, extent) in extents {
        let old = tx.require(&ChunkKey(extent.chunk))?;
        let is_others = old.references > 1 || scope.sees(&key.encode(), extent.since..tx.moment())?;
        if asked == old.wanted || asked < old.wanted && is_others {
            continue;
        }
        let mut new = old.clone();
        new.wanted = asked;
        if old.stripe().is_some_and(|stripe| asked > stripe.equivalent_replicas()) {
            new.start_decoding();
        }
        chunks::change(tx, extent.chunk, &old, Some(&new))?;
    }
    let mut inode = tx.require(&InodeKey(file))?;
    if let Body::File(content) = &mut inode.body
        && content.replicas != asked
    {
        content.replicas = asked;
        inode.since = tx.moment();
        tx.put(&InodeKey(file), &inode);
    }
    Ok(Outcome::ReplicasSet { next })
}
