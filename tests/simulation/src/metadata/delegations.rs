//! A program creates numbered entries on a mount with `--write-back`, while a program on another mount lists them.
//!
//! Invariants: the entries are stored once and in order. A listing shows all that were created before it began, unless the mount has
//! lost its queue. Such a mount fails every later call, and stores nothing more.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

use super::rounds::{Round, repeat};
use crate::cluster;
use crate::mount::{Mount, Process, Result};
use crate::run::{self, Check};
use crate::workload::{next_number, one_in, path, pause};

/// What is known about the entries of one directory.
#[derive(Debug, Clone, Copy, Default)]
struct Queue {
    /// The number of entries whose creation has succeeded.
    promised: usize,
    /// The number of entries that were synced or listed.
    stored: usize,
    /// The length of a listing that lacked promised entries, and thereby showed that the queue is lost.
    ended_at: Option<usize>,
}

/// The queues by the numbers of their directories.
static QUEUES: Mutex<BTreeMap<u64, Queue>> = Mutex::new(BTreeMap::new());

/// Changes what is known about a queue, and checks it.
fn update(number: u64, change: impl FnOnce(&mut Queue)) {
    let mut queues = QUEUES.lock();
    let queue = queues.entry(number).or_default();
    change(queue);
    assert!(
        queue.ended_at.is_none_or(|end| queue.stored <= end),
        "queue {number} was stored after a listing had missed it: {queue:?}"
    );
}

pub(super) async fn start() -> Check {
    let created = cluster::admin().create_dir(&path("/delegations")).await;
    created.expect("a directory can be created");
    let writer = Mount::start("delegate", "/delegations", |options| options.write_back = true).await;
    let reader = Mount::start("lister", "/delegations", |_| ()).await;
    let programs = [repeat(writer.clone(), write), repeat(reader.clone(), list_newest)];
    Box::pin(async move {
        for program in programs {
            program.await.expect("a panic ends the process");
        }
        reader.ready().await;
        let numbers = Vec::from_iter(QUEUES.lock().keys().copied());
        for number in numbers {
            list(&reader.process(0, 0), number)
                .await
                .expect("no delegation blocks a listing after the faults");
        }
        for mount in [writer, reader] {
            cluster::stop(mount.host).await;
            cluster::retire(mount.host);
        }
    })
}

/// Fills a new directory, because a mount leaves one alone for a while after a recall.
async fn write(round: Arc<Round>) -> Result<()> {
    let (number, process) = (next_number(), &round.process);
    process.mkdir(&number.to_string(), 0o755).await?;
    process.sync_directory("").await?;
    update(number, |_| ());
    for position in 0..fastrand::usize(8..40) {
        match one_in(100) && !run::is_over() {
            true => round.fall_silent().await,
            false => pause(if one_in(4) { 300 } else { 10 }).await,
        }
        if round.is_interrupted() {
            return Ok(());
        }
        let (name, before) = (format!("{number}/{position:04}"), QUEUES.lock()[&number]);
        match one_in(8) {
            true => process.write_file(&name, name.as_bytes()).await?,
            false => process.mkdir(&name, 0o755).await?,
        }
        assert_eq!(
            before.ended_at, None,
            "a listing has missed queue {number}, but its mount carries on"
        );
        update(number, |queue| queue.promised = position + 1);
    }
    process.sync_directory("").await?;
    update(number, |queue| queue.stored = queue.promised);
    Ok(())
}

async fn list_newest(round: Arc<Round>) -> Result<()> {
    pause(2000).await;
    let newest = QUEUES.lock().keys().last().copied();
    match newest {
        Some(number) => list(&round.process, number).await,
        None => Ok(()),
    }
}

async fn list(process: &Process, number: u64) -> Result<()> {
    let before = QUEUES.lock()[&number];
    let names = process.readdir(&number.to_string()).await?;
    for (position, name) in names.iter().enumerate() {
        assert_eq!(name.parse(), Ok(position), "queue {number} was stored with a gap");
    }
    let listed = names.len();
    assert!(
        listed >= before.stored,
        "only {listed} entries of queue {number} are left: {before:?}"
    );
    update(number, |queue| {
        queue.stored = queue.stored.max(listed);
        if listed < before.promised {
            queue.ended_at.get_or_insert(listed);
        }
    });
    Ok(())
}
