//! A holder queues numbered directories under a delegation, while another client lists them, under a lease if it gets one.
//!
//! Invariants: the queue is stored once and in order. A listing shows all that was queued before it began, unless the holder has
//! ended. A holder that has ended trusts its delegation no longer, and stores nothing more.

use std::collections::BTreeMap;

use gabion_client::{ChangeOptions, Client, Error, ErrorCode, FsPath, Ino, QueuedChange, Role};
use gabion_protocol::messages::master::{Edit, EditAction, FileTime, Mutation, MutationTimes, QueuedMutation};
use parking_lot::Mutex;

use super::holder::Mount;
use super::leases::walk;
use crate::run::{self, Check};
use crate::workload::{is_accepted, next_number, one_in, path, pause, repeat};
use crate::{cluster, trace};

/// What is known about the queue of one holder.
#[derive(Debug, Clone, Copy, Default)]
struct Queue {
    /// The number of changes that a mount would have shown to its programs.
    promised: usize,
    /// The number of changes that the masters have acknowledged or listed.
    stored: usize,
    /// The length of a listing that lacked promised changes, and thereby showed that the holder has ended.
    ended_at: Option<usize>,
}

/// The queues by the numbers of their directories.
static QUEUES: Mutex<BTreeMap<u64, Queue>> = Mutex::new(BTreeMap::new());

/// Changes what is known about a queue, and checks it.
fn update(number: u64, change: impl FnOnce(&mut Queue)) {
    let mut queues = QUEUES.lock();
    let queue = queues.entry(number).or_default();
    change(queue);
    let stored_max = queue.ended_at.unwrap_or(queue.promised);
    assert!(
        queue.stored <= stored_max,
        "queue {number} was stored after a listing had missed it: {queue:?}"
    );
}

fn directory(number: u64) -> FsPath {
    path(&format!("/delegations/{number}"))
}

pub(super) async fn start() -> Check {
    let writer = repeat("delegate", Role::Client, async |client: &Client| {
        if !Mount::run(client, async |mount| write(client, mount).await).await? {
            trace::count("delegations: an evicted holder was refused");
        }
        Ok(())
    });
    let reader = repeat("lister", Role::Client, async |client: &Client| {
        let listing = async {
            for _ in (0..4).take_while(|_| !run::is_over()) {
                pause(2000).await;
                let newest = QUEUES.lock().keys().last().copied();
                if let Some(number) = newest {
                    list(client, number).await?;
                }
            }
            Ok::<_, Error>(())
        };
        let leases = client.leases();
        tokio::select! {
            listed = listing => listed,
            () = leases.keep(1 << 20) => unreachable!("the client never leaves"),
        }
    });
    Box::pin(async move {
        cluster::finished(writer).await;
        cluster::finished(reader).await;
        let numbers = Vec::from_iter(QUEUES.lock().keys().copied());
        for number in numbers {
            list(&cluster::admin(), number)
                .await
                .expect("no delegation blocks a listing after the faults");
        }
    })
}

async fn write(client: &Client, mount: &Mount) -> Result<(), Error> {
    let number = next_number();
    let base = client.create_dir_all(&directory(number)).await?.ino;
    let mut session = client.write_back(&mount.holder);
    let (mut inodes, mut promised) = (session.reserve().await?, 0);
    while !run::is_over() {
        pause(500).await;
        if !is_accepted(session.delegate(base).await, ErrorCode::Conflict)? {
            continue;
        }
        while !mount.is_recalled.take() && mount.holder.is_trusted() && !run::is_over() {
            let batch = (promised..promised + fastrand::usize(1..4)).zip(&mut inodes);
            let batch: Vec<_> = batch.map(|(name, ino)| mkdir(base, name, Ino(ino))).collect();
            promised += batch.len();
            update(number, |queue| {
                assert_eq!(
                    queue.ended_at, None,
                    "a listing has missed queue {number}, whose holder is still trusted"
                );
                queue.promised = promised;
            });
            match one_in(25) {
                true => mount.fall_silent().await,
                false => pause(800).await,
            }
            session.store(&batch).await?;
            update(number, |queue| queue.stored = promised);
        }
        session.give_back(vec![base]).await?;
        trace::count("delegations: a delegation was returned");
    }
    Ok(())
}

fn mkdir(base: Ino, name: usize, new: Ino) -> QueuedChange {
    let edit = Edit {
        base,
        path: path(&format!("/{name:04}")),
        action: EditAction::Mkdir {
            parents: false,
            mode: 0o755,
        },
        options: ChangeOptions::default(),
    };
    let times = MutationTimes {
        now: FileTime::new(0, 0),
        modified: None,
        accessed: None,
    };
    let mutation = QueuedMutation {
        mutation: Mutation { edit, times },
        new: Some(new),
    };
    QueuedChange {
        mutation,
        content: None,
    }
}

async fn list(client: &Client, number: u64) -> Result<(), Error> {
    let before = QUEUES.lock()[&number];
    let leases = client.leases();
    let found = walk(&leases, Ino::ROOT, &format!("delegations/{number}"))
        .await?
        .expect("the directory exists");
    let page = leases.list(found.entry.ino, &FsPath::root(), None, 1000).await?;
    let entries = Vec::from_iter(page.entries.into_iter().map(|found| found.entry));
    for (position, entry) in entries.iter().enumerate() {
        assert_eq!(entry.name.parse(), Ok(position), "queue {number} was stored with a gap");
    }
    let listed = entries.len();
    assert!(
        listed >= before.stored,
        "only {listed} changes of queue {number} are left: {before:?}"
    );
    update(number, |queue| {
        queue.stored = queue.stored.max(listed);
        if listed < before.promised {
            queue.ended_at.get_or_insert(listed);
        }
    });
    Ok(())
}
