//! Several holders lock overlapping ranges of one file. Each byte guards a counter, which they increment in two steps.
//!
//! Invariants: while a holder trusts its grant, no other is granted a range that conflicts. No increment is lost, even if an
//! evicted holder continues to write. Once the faults have ended, the whole file can be locked.

use std::collections::{BTreeMap, BTreeSet};

use gabion_client::{Client, CreateOptions, Error, FsPath, Holder, HolderId, Role};
use gabion_protocol::locks::{LockClass, LockRange, LockRanges, LockTarget};
use parking_lot::Mutex;

use super::holder::Mount;
use crate::run::{self, Check};
use crate::workload::{one_in, path, pause, repeat};
use crate::{cluster, trace};

const COUNTERS: u64 = 2;

/// The range that each holder was last granted. A grant removes those that conflict with it.
static CLAIMS: Mutex<BTreeMap<HolderId, LockRange>> = Mutex::new(BTreeMap::new());
/// The acknowledged values of the counters, each with the byte that guards it.
static WRITTEN: Mutex<BTreeSet<(u64, i64)>> = Mutex::new(BTreeSet::new());

/// Returns the file whose modification time is the counter for `byte`.
fn counter(byte: u64) -> FsPath {
    path(&format!("/locks/{byte}"))
}

pub(super) async fn start() -> Check {
    let (admin, mut files) = (cluster::admin(), Vec::new());
    for byte in 0..COUNTERS {
        let options = CreateOptions {
            parents: true,
            modified_ms: Some(0),
            ..CreateOptions::default()
        };
        files.push(
            admin
                .create_empty(&counter(byte), options)
                .await
                .expect("a counter can be created")
                .ino,
        );
    }
    let target = LockTarget {
        file: files[0],
        class: LockClass::Fcntl,
    };
    let round = async move |client: &Client| {
        if !Mount::run(client, async |mount| work(client, mount, target).await).await? {
            trace::count("locks: an evicted holder was refused");
        }
        Ok(())
    };
    let hosts = ["locks1", "locks2", "locks3"].map(|name| repeat(name, Role::Client, round));
    Box::pin(async move {
        for host in hosts {
            cluster::finished(host).await;
        }
        let locked = Mount::run(&admin, async |mount| {
            lock(&mount.holder, target, LockRange::whole(true)).await
        })
        .await;
        assert!(
            matches!(locked, Ok(true)),
            "the file cannot be locked after the faults: {locked:?}"
        );
        for byte in 0..COUNTERS {
            let value = admin
                .stat(&counter(byte))
                .await
                .expect("the counter exists")
                .modified_ms;
            let lost = WRITTEN.lock().range((byte, value + 1)..(byte + 1, 0)).count();
            assert_eq!(lost, 0, "counter {byte} has gone back to {value}");
        }
    })
}

async fn work(client: &Client, mount: &Mount, target: LockTarget) -> Result<(), Error> {
    let (holder, fenced) = (&mount.holder, client.fenced_by(&mount.holder));
    while !run::is_over() {
        let byte = fastrand::u64(..COUNTERS);
        let range = LockRange {
            start: byte,
            end: fastrand::u64(byte..COUNTERS),
            is_exclusive: !one_in(4),
        };
        lock(holder, target, range).await?;
        // The answer may be older than an eviction, unless the holder is still trusted.
        let has_claimed = holder.is_trusted();
        if has_claimed {
            let mut claims = CLAIMS.lock();
            claims.retain(|_, other| !other.conflicts_with(&range));
            claims.insert(holder.id(), range);
        }
        let value = client.stat(&counter(byte)).await?.modified_ms + 1;
        match one_in(20) && !run::is_over() {
            true => mount.fall_silent().await,
            false => pause(400).await,
        }
        if has_claimed && holder.is_trusted() {
            let is_claimed = CLAIMS.lock().contains_key(&holder.id());
            assert!(
                is_claimed,
                "holder {} trusts its lock {range:?}, which another has been granted",
                holder.id()
            );
        }
        if range.is_exclusive {
            fenced.set_attributes(&counter(byte), None, Some(value)).await?;
            let is_new = WRITTEN.lock().insert((byte, value));
            assert!(is_new, "two holders have incremented counter {byte} to {value}");
            trace::count("locks: a counter was incremented");
        }
        holder.change(target, LockRanges::default()).await?;
        pause(1000).await;
    }
    Ok(())
}

/// Waits in line until `range` is granted.
async fn lock(holder: &Holder, target: LockTarget, range: LockRange) -> Result<(), Error> {
    while holder.change(target, LockRanges::from_iter([range])).await?.is_none() {
        trace::count("locks: a holder waited in line");
        // A delayed request may have left this holder with a grant that others wait for.
        holder.change(target, LockRanges::default()).await?;
        holder.probe(target, range, true).await?;
    }
    Ok(())
}
