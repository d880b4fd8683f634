//! Evens out the disks of this server, so that a new disk does not stay empty beside full ones. Each storage class is
//! balanced by itself, and [`classes`] moves replicas from one to the other.
//!
//! [`plan`] decides what moves, and the store carries that out. Replicas move only while the leader's heartbeat replies allow it. They
//! use the same throttle as repair, so the two together take no more time from clients than repair alone.

mod classes;
mod plan;

use std::time::Duration;

use gabion_protocol::StorageClass;
use tokio::time::Instant;

use crate::masters::Masters;
use crate::storage::{DiskError, Store};
use crate::throttle::Throttle;
use plan::{Transfer, Usage};

/// Time between two looks at the disks. Their free space is measured again meanwhile.
const LOOK: Duration = Duration::from_secs(2);
/// The pause after an error, or after no replica could be moved although the disks are uneven.
const REST: Duration = Duration::from_secs(30);

/// Balances the disks of `store`. It never returns.
pub(crate) async fn run(store: Store, masters: Masters, throttle: Throttle) {
    // A crash may have interrupted a move.
    let mut is_finished = false;
    loop {
        if !is_finished {
            let finished = Box::pin(store.finish_moves()).await;
            is_finished = finished
                .inspect_err(|error| tracing::debug!(%error, "cannot finish moving replicas"))
                .is_ok();
        }
        let pause = match is_finished {
            true => Box::pin(balance(&store, &masters, &throttle)).await,
            false => Ok(REST),
        };
        if let Err(error) = &pause {
            tracing::warn!(%error, "cannot move replicas between disks; this will be retried");
            is_finished = Box::pin(store.finish_moves()).await.is_ok();
        }
        tokio::time::sleep(pause.unwrap_or(REST)).await;
    }
}

/// Carries out one transfer if the disks need one, and returns the pause until the next look.
async fn balance(store: &Store, masters: &Masters, throttle: &Throttle) -> Result<Duration, DiskError> {
    let Some(threshold_ppm) = threshold(store, masters) else {
        return Ok(LOOK);
    };
    classes::move_all(store, masters, throttle, || threshold(store, masters).is_some()).await?;
    let within = |class| plan::transfers(usage(store, class), threshold_ppm);
    let transfers = [StorageClass::Ssd, StorageClass::Hdd].map(within).concat();
    for transfer in &transfers {
        if carry_out(store, masters, throttle, *transfer).await? > 0 {
            return Ok(LOOK);
        }
    }
    Ok(if transfers.is_empty() { LOOK } else { REST })
}

/// Returns the disks of `class` that take part.
fn usage(store: &Store, class: StorageClass) -> Vec<Usage> {
    let usage = store.disks().iter().enumerate().filter_map(|(position, disk)| {
        let (device, total, used) = disk.usage().filter(|_| disk.class() == class)?;
        Some(Usage {
            disk: position,
            device,
            total,
            used,
        })
    });
    usage.collect()
}

/// Returns the threshold if replicas may move now. They do not while a disk is out of service or has not been checked.
fn threshold(store: &Store, masters: &Masters) -> Option<u32> {
    let threshold_ppm = masters.disk_balance_threshold()?;
    (store.stock().complete && store.may_report_digests()).then_some(threshold_ppm)
}

/// Moves replicas for as long as `transfer` is allowed and useful, and returns their bytes.
async fn carry_out(
    store: &Store,
    masters: &Masters,
    throttle: &Throttle,
    transfer: Transfer,
) -> Result<u64, DiskError> {
    let (from, to) = (&store.disks()[transfer.from], &store.disks()[transfer.to]);
    // Clients keep writing and deleting during a long transfer.
    let is_downhill = || {
        from.usage()
            .zip(to.usage())
            .is_some_and(|((_, from_total, from_used), (_, to_total, to_used))| {
                u128::from(from_used) * u128::from(to_total) > u128::from(to_used) * u128::from(from_total)
            })
    };
    let (throttle, mut after, mut bytes) = (throttle.for_disk(transfer.to), None, 0);
    let (may_move, mut looked) = (|| threshold(store, masters).is_some(), Instant::now());
    while may_move() && is_downhill() {
        // Filling a new disk can take days, and the SSDs must not fill up meanwhile.
        if looked.elapsed() >= LOOK {
            classes::move_all(store, masters, &throttle, may_move).await?;
            looked = Instant::now();
        }
        let moved = store
            .move_batch((from, to), after, transfer.bytes - bytes, &throttle)
            .await?;
        (after, bytes) = (moved.next, bytes + moved.bytes);
        // Once something has moved, the rest is too little for the next replicas. A search for smaller ones could read the whole index.
        if after.is_none() || (moved.bytes == 0 && bytes > 0) {
            break;
        }
    }
    if bytes > 0 {
        tracing::info!(from = %from.dir.display(), to = %to.dir.display(), bytes, "moved replicas to an emptier disk");
    }
    Ok(bytes)
}
