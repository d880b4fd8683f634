//! An operator schedules and locks snapshots, and then tries to get rid of them.
//!
//! Invariants: a schedule takes its snapshot. A locked snapshot and its data last until their time, whatever the wall clocks show.

use std::time::Duration;

use gabion_client::{Client, Error, ErrorCode, FsPath, LockEnd, Period, ScheduleRule, snapshot_path};
use gabion_simulated_kernel as kernel;
use parking_lot::Mutex;

use crate::workload::{below, is_accepted, pause, put};
use crate::{run, trace};

/// No run lasts this long, but the wall clocks jump much further.
const RULE: ScheduleRule = ScheduleRule {
    period: Period::HOUR,
    keep_ms: 3_600_000,
    locked: true,
};
const SHORT_LOCK: Duration = Duration::from_secs(2);

/// The directories that have a locked snapshot, with its name.
static LOCKED: Mutex<Vec<(FsPath, String)>> = Mutex::new(Vec::new());

pub(crate) async fn round(client: &Client, directory: FsPath) -> Result<(), Error> {
    let file = below(&directory, "f");
    put(client, &file, directory.as_str().as_bytes()).await?;
    client.set_snapshot_schedule(&directory, &[RULE]).await?;
    let name = loop {
        match client.snapshots(Some(&directory)).await?.pop() {
            Some(taken) => break taken.name,
            None => pause(1000).await,
        }
    };
    LOCKED.lock().push((directory.clone(), name.clone()));
    client.delete(&file).await?;
    client.create_snapshot(&directory, "short").await?;
    let began = kernel::now();
    client
        .lock_snapshot(&directory, "short", LockEnd::AfterMs(SHORT_LOCK.as_millis() as u64))
        .await?;
    while !run::is_over() {
        verify(client, &directory, &name).await?;
        if is_accepted(client.remove_snapshot(&directory, "short").await, ErrorCode::ReadOnly)? {
            assert!(
                kernel::now() >= began + SHORT_LOCK,
                "the lock on {directory}@short ended early"
            );
            trace::count("operators: the lock of a snapshot has ended");
            break;
        }
        pause(1000).await;
    }
    Ok(())
}

pub(crate) async fn check(client: &Client) -> Result<(), Error> {
    for schedule in client.snapshot_schedules(None).await? {
        client.set_snapshot_schedule(&schedule.directory, &[]).await?;
    }
    let locked = std::mem::take(&mut *LOCKED.lock());
    for (directory, name) in locked {
        verify(client, &directory, &name).await?;
    }
    Ok(())
}

async fn verify(client: &Client, directory: &FsPath, name: &str) -> Result<(), Error> {
    let is_removed = is_accepted(client.remove_snapshot(directory, name).await, ErrorCode::ReadOnly)?;
    assert!(!is_removed, "the locked snapshot {directory}@{name} was removed");
    let content = client.read(&below(&snapshot_path(directory, name)?, "f")).await?;
    assert!(
        content == directory.as_str().as_bytes(),
        "{directory}@{name} has the wrong content"
    );
    Ok(())
}
