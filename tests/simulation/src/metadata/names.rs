//! Several clients create, rename, link and remove the same few names, and take snapshots of them.
//!
//! Invariant: one serial order explains all answers, all snapshots and the final state. An operation that has failed must have
//! no effect, unless its error says that the outcome is unknown.

use std::collections::BTreeMap;
use std::time::Duration;

use gabion_client::{Client, Error, FsPath, Role, snapshot_path};
use gabion_linearizability::{Dice, Op, Record, Shape, Told, ask, everything, must_be_serial};
use parking_lot::Mutex;

use crate::run::{self, Check};
use crate::workload::{next_number, one_in, pause, unless_outage};
use crate::{cluster, faults, trace};

const CLIENTS: usize = 3;
/// The counters of the operations that got an answer, and of those that did not.
pub(crate) const ANSWERED: &str = "names: an operation was answered";
pub(crate) const FAILED: &str = "names: an operation failed";

/// All operations by their beginnings. Each is recorded before it is sent, because its client may crash.
static HISTORY: Mutex<BTreeMap<u64, Record>> = Mutex::new(BTreeMap::new());

pub(crate) async fn start() -> Check {
    // An impatient client leaves commands behind whose outcome is unknown.
    start_with((!faults::has_one_victim()).then_some(Duration::from_secs(2)))
}

/// Starts the clients. The first one gives up on a request after `wait`, if that is set.
pub(crate) fn start_with(wait: Option<Duration>) -> Check {
    let start = |number| {
        cluster::add_client(&format!("names{number}"), move || {
            work(number, wait.filter(|_| number == 0))
        })
    };
    let hosts: Vec<_> = (0..CLIENTS).map(start).collect();
    Box::pin(async move {
        for host in hosts {
            cluster::finished(host).await;
        }
        read_final_state(&cluster::admin())
            .await
            .expect("the names can be read after the faults");
        must_be_serial(&Vec::from_iter(HISTORY.lock().values().cloned()));
    })
}

async fn work(number: usize, wait: Option<Duration>) {
    let mut config = cluster::client_config(Role::Client, "names");
    config.wait = wait.unwrap_or(config.wait);
    let mut client = cluster::connect(config.clone()).await;
    let mut dice = Dice::new(fastrand::usize(..1 << 32));
    while !run::is_over() {
        // All clients begin their bursts together, so that their operations overlap.
        let now_ms = u64::from(gabion_simulated_kernel::now().subsec_millis());
        tokio::time::sleep(Duration::from_millis(500 - now_ms % 500)).await;
        for _ in 0..fastrand::u32(1..6) {
            let result = match one_in(30) {
                true => snapshot(number, &client).await,
                false => perform(number, &client, dice.op(next_number())).await,
            };
            trace::count(unless_outage(result).map_or(FAILED, |()| ANSWERED));
            pause(3).await;
        }
        // A new client does not know the leader.
        if one_in(20) {
            client = cluster::connect(config.clone()).await;
        }
    }
}

async fn perform(number: usize, client: &Client, op: Op) -> Result<(), Error> {
    let begin = next_number();
    record(number, &op, begin, None);
    let answer = ask(client, &op).await;
    match &answer {
        Ok(told) => record(number, &op, begin, Some((next_number(), told.clone()))),
        Err(error) if error.is_outcome_unknown() => trace::count("names: an outcome was unknown"),
        Err(_) => drop(HISTORY.lock().remove(&begin)),
    }
    answer.map(drop)
}

/// Takes a snapshot, and reads it after the other clients have continued.
async fn snapshot(number: usize, client: &Client) -> Result<(), Error> {
    let (root, begin) = (FsPath::root(), next_number());
    let name = format!("names{begin}");
    client.create_snapshot(&root, &name).await?;
    let end = next_number();
    pause(1000).await;
    let shown = everything(client, snapshot_path(&root, &name)?.as_str()).await?;
    record(number, &Op::Snapshot, begin, Some((end, Told::All(shown))));
    trace::count("names: a snapshot was read");
    client.remove_snapshot(&root, &name).await
}

/// Adds every name and every byte to the history, and removes the snapshots that clients have abandoned.
async fn read_final_state(client: &Client) -> Result<(), Error> {
    snapshot(CLIENTS, client).await?;
    for (path, seen) in everything(client, "/").await? {
        if matches!(seen.node, Shape::File { .. }) {
            perform(CLIENTS, client, Op::Read { path }).await?;
        }
    }
    for abandoned in client.snapshots(Some(&FsPath::root())).await? {
        client.remove_snapshot(&FsPath::root(), &abandoned.name).await?;
    }
    Ok(())
}

fn record(client: usize, op: &Op, begin: u64, told: Option<(u64, Told)>) {
    let op = op.clone();
    HISTORY.lock().insert(
        begin,
        Record {
            client,
            op,
            begin,
            told,
        },
    );
}
