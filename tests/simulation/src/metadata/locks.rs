//! Programs on three mounts lock overlapping ranges of one file, and increment the counters in those ranges.
//!
//! Invariants: no two programs hold conflicting locks at the same time. No increment is lost, even if a program continues to write
//! after its mount was evicted. Once the faults have ended, the whole file can be locked.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use gabion_protocol::locks::LockRange;
use parking_lot::Mutex;

use super::rounds::{Round, repeat};
use crate::mount::{File, FlockOperation, Mount, OFlags, Result};
use crate::run::{self, Check};
use crate::workload::{next_number, one_in, path, pause, put};
use crate::{cluster, trace};

/// Each counter is one byte, so they share a page of the kernel's cache.
const COUNTERS: u64 = 2;

/// The locks that were certainly held, each with its period in terms of [`next_number`].
static HELD: Mutex<Vec<(LockRange, Range<u64>)>> = Mutex::new(Vec::new());
/// The acknowledged values of each counter.
static WRITTEN: Mutex<BTreeMap<u64, Vec<u8>>> = Mutex::new(BTreeMap::new());

pub(super) async fn start() -> Check {
    let created = put(&cluster::admin(), &path("/counters"), &[0; COUNTERS as usize]).await;
    created.expect("the counters can be created");
    let mut programs = Vec::new();
    for name in ["locks1", "locks2", "locks3"] {
        let mount = Mount::start(name, "/", |_| ()).await;
        programs.push((repeat(mount.clone(), work), mount));
    }
    Box::pin(async move {
        for (program, mount) in programs {
            program.await.expect("a panic ends the process");
            check(&mount)
                .await
                .expect("the counters can be locked and read after the faults");
            cluster::stop(mount.host).await;
            cluster::retire(mount.host);
        }
    })
}

async fn check(mount: &Mount) -> Result<()> {
    mount.ready().await;
    let file = mount.process(0, 0).open("counters", OFlags::RDWR, 0).await?;
    file.lock_range(FlockOperation::LockExclusive, 0..=COUNTERS).await?;
    for counter in 0..COUNTERS {
        read(&file, counter, last_value(counter)).await?;
    }
    file.close().await
}

fn last_value(counter: u64) -> u8 {
    WRITTEN
        .lock()
        .entry(counter)
        .or_default()
        .iter()
        .copied()
        .max()
        .unwrap_or(0)
}

async fn read(file: &File, counter: u64, least: u8) -> Result<u8> {
    let value = file.read_at(counter, 1).await?[0];
    assert!(
        value >= least,
        "counter {counter} has gone back from {least} to {value}"
    );
    Ok(value)
}

/// The file stays open from one lock to the next, so only the lock can refresh its cached page.
async fn work(round: Arc<Round>) -> Result<()> {
    let file = round.process.open("counters", OFlags::RDWR, 0).await?;
    let mut result = Ok(());
    while result.is_ok() && !run::is_over() && !one_in(8) {
        result = use_lock(&round, &file).await;
        pause(1000).await;
    }
    result.and(file.close().await)
}

async fn use_lock(round: &Round, file: &File) -> Result<()> {
    let counter = fastrand::u64(..COUNTERS);
    let range = LockRange {
        start: counter,
        end: fastrand::u64(counter..COUNTERS),
        is_exclusive: !one_in(4),
    };
    let operation = if range.is_exclusive {
        FlockOperation::LockExclusive
    } else {
        FlockOperation::LockShared
    };
    let least = last_value(counter);
    file.lock_range(operation, range.start..=range.end).await?;
    let (locked, value) = (next_number(), read(file, counter, least).await?);
    match one_in(20) && !run::is_over() {
        true => round.fall_silent().await,
        false => pause(400).await,
    }
    let period = locked..next_number();
    if range.is_exclusive && value < u8::MAX && !one_in(4) {
        file.write_at(counter, &[value + 1]).await?;
        file.fsync().await?;
        let mut written = WRITTEN.lock();
        let values = written.entry(counter).or_default();
        assert!(
            !values.contains(&(value + 1)),
            "two programs have incremented counter {counter} from {value}"
        );
        values.push(value + 1);
        trace::count("locks: a counter was incremented");
    }
    // Taking a lock again succeeds only if it was never lost.
    file.lock_range(operation, range.start..=range.end).await?;
    record(range, period);
    file.lock_range(FlockOperation::Unlock, range.start..=range.end).await
}

fn record(range: LockRange, period: Range<u64>) {
    let mut held = HELD.lock();
    for (other, _) in held
        .iter()
        .filter(|(_, other)| other.start < period.end && period.start < other.end)
    {
        assert!(
            !other.conflicts_with(&range),
            "two programs have held {other:?} and {range:?} at the same time"
        );
    }
    held.push((range, period));
}
