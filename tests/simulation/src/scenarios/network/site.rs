//! A cluster with two client machines, and the checked work that they do during a fault.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use gabion_client::{Client, CreateOptions, Error, FsPath, Holder, Role};
use gabion_protocol::locks::{LockClass, LockRange, LockRanges, LockTarget};
use gabion_protocol::messages::master::Overview;
use gabion_simulated_kernel::Host;
use tokio::time::{Instant, sleep};

use crate::cluster::{self, Machine};
use crate::data::content::{self, KIB, MIB};
use crate::scenarios::data::steps::{DEADLINE, assert_clean, form};
use crate::scenarios::masters::steps::heal;
use crate::scenarios::reports::{await_overview, count_events, overview};
use crate::trace;
use crate::workload::path;

/// The findings that blame the network.
const OF_NETWORK: [&str; 5] = [
    "PATH_BROKEN",
    "PACKET_LOSS",
    "SERVER_SLOW",
    "CONNECTIONS_LOST",
    "CLIENT_NETWORK",
];
/// The findings about a process that does not respond.
const OF_PROCESS: [&str; 4] = ["MASTER_DOWN", "SERVER_SUSPECT", "SERVER_LOST", "ADDRESS_UNREACHABLE"];
/// Rare heartbeats are cheaper to simulate. No chunkserver is lost, so repair cannot hide a missing replica.
const SETTINGS: &[&str] = &["raft.heartbeat=500ms", "timing.suspect=8s", "timing.lost=10m"];
const PAUSE: Duration = Duration::from_secs(2);
const RECORD_BYTES: usize = 3000;

pub(super) struct Site {
    pub(super) machines: [Machine; 2],
    /// Each machine holds a lock on the file that is named after it, for the whole scenario.
    holders: Vec<Arc<Holder>>,
    pub(super) files: Vec<(FsPath, Bytes)>,
    rounds: usize,
    first_elections: u64,
}

impl Site {
    pub(super) async fn start() -> Self {
        form::<5>(SETTINGS).await;
        for name in ["/u1", "/u2", "/shared"] {
            let created = cluster::admin()
                .create_empty(&path(name), CreateOptions::default())
                .await;
            created.expect("the cluster is healthy");
        }
        let mut site = Self {
            machines: [Machine::start("u1").await, Machine::start("u2").await],
            holders: Vec::new(),
            files: Vec::new(),
            rounds: 0,
            first_elections: elections(),
        };
        for machine in &site.machines {
            site.holders
                .push(machine.run(hold_own_file).await.expect("the cluster is healthy"));
        }
        site.work().await;
        site.work().await;
        assert_network_is_healthy().await;
        site
    }

    /// Uploads a file with a new client on `machine`, and calls `midway` after the first chunk.
    pub(super) async fn upload(&mut self, machine: usize, midway: impl FnOnce() + Send + 'static) {
        let file = (
            path(&format!("/file{}", self.files.len())),
            content::random(MIB + 20 * KIB),
        );
        self.files.push(file.clone());
        let upload = self.machines[machine].run(|_| upload(file, Box::new(midway)));
        upload.await.expect("no upload fails");
    }

    /// Checks the content of a file with a new client on `machine`.
    pub(super) async fn download(&self, machine: usize, number: usize) {
        let (path, bytes) = self.files[number].clone();
        let download = self.machines[machine].run(|_| async move {
            let client = new_client(None).await?;
            let read = client.read(&path).await;
            client.report_network_faults().await;
            read
        });
        assert!(
            download.await.expect("no download fails") == bytes,
            "file {number} has the wrong content"
        );
    }

    /// Does one round of work, alternately on each machine. Nothing may fail, and all data must get three replicas.
    pub(super) async fn work(&mut self) {
        let (round, turn) = (self.rounds, self.rounds % 2);
        self.rounds += 1;
        let holder = Arc::clone(&self.holders[turn]);
        let append = self.machines[turn].run(|client| append_under_lock(client, holder, round));
        append.await.expect("no append fails");
        self.upload(turn, || ()).await;
        // The first files were placed before the fault.
        self.download(turn, (self.files.len() - 1) / 2).await;
    }

    /// Works until `condition` holds for the leader's overview.
    pub(super) async fn work_until(&mut self, what: &str, condition: impl Fn(&Overview) -> bool) {
        let began = Instant::now();
        loop {
            self.work().await;
            let overview = overview().await;
            if overview.is_from_leader() && condition(&overview) {
                return;
            }
            assert!(
                began.elapsed() < DEADLINE,
                "timed out while waiting for {what}: {:#?}",
                overview.findings
            );
            sleep(PAUSE).await;
        }
    }

    /// Works until health shows the finding `code`, and every finding blames `culprit` or one of its links.
    pub(super) async fn work_until_blamed(&mut self, code: &str, culprit: &str) {
        self.work_until(&format!("{code} for {culprit}"), |overview| {
            let blamed = blamed(overview);
            blamed.iter().any(|(shown, _)| *shown == code)
                && blamed.iter().all(|(_, subject)| subject.contains(culprit))
        })
        .await;
    }

    /// Ends the fault, and checks that health clears without an election, that both machines still have their locks, and that
    /// all replicas are intact. The fault must have caused `changes` changes of leader.
    pub(super) async fn assert_recovers(mut self, changes: u64) {
        let during = elections() - self.first_elections;
        // The first winner may lose to a rival that was a candidate at the same time.
        assert!(
            (changes..=2 * changes).contains(&during),
            "{during} leaders were elected"
        );
        heal().await;
        await_overview("the end of all blame", |overview| {
            blamed(overview).is_empty().then_some(())
        })
        .await;
        self.work().await;
        self.work().await;
        assert_eq!(count_events("HOLDER_EVICTED", "").await, 0);
        assert_clean().await;
        assert_eq!(
            elections() - self.first_elections,
            during,
            "the recovery caused an election"
        );
    }
}

fn elections() -> u64 {
    let count = trace::counted("became leader");
    assert!(count > 0, "the trace names no leader");
    count
}

/// Connects from the calling host, as each run of the `gabion` command does.
pub(super) async fn new_client(wait: Option<Duration>) -> Result<Client, Error> {
    let mut config = cluster::client_config(Role::Client, &Host::current().to_string());
    config.wait = wait.unwrap_or(config.wait);
    Client::connect(config).await
}

async fn upload((path, bytes): (FsPath, Bytes), midway: Box<dyn FnOnce() + Send>) -> Result<(), Error> {
    let client = new_client(None).await?;
    let mut writer = client.create(&path, CreateOptions::default()).await?;
    writer.write(&bytes[..MIB]).await?;
    midway();
    writer.write(&bytes[MIB..]).await?;
    assert!(!writer.finish().await?.degraded, "{path} lacks a replica");
    client.report_network_faults().await;
    Ok(())
}

/// Returns the target of the lock if it was granted.
async fn try_lock(client: &Client, holder: &Holder, name: &str) -> Result<Option<LockTarget>, Error> {
    let target = LockTarget {
        file: client.stat(&path(name)).await?.ino,
        class: LockClass::Fcntl,
    };
    let granted = holder
        .change(target, LockRanges::from_iter([LockRange::whole(true)]))
        .await?;
    Ok(granted.map(|_| target))
}

async fn hold_own_file(client: Client) -> Result<Arc<Holder>, Error> {
    let holder = Arc::new(client.open_holder().await?);
    let channel = client.channel(gabion_client::ChannelOptions::default());
    let mut recalls = channel.listen(&holder);
    tokio::spawn(async move { channel.run(&drop).await });
    tokio::spawn(async move { while recalls.recv().await.is_some() {} });
    try_lock(&client, &holder, &format!("/{}", Host::current()))
        .await?
        .expect("the lock is free");
    Ok(holder)
}

async fn append_under_lock(client: Client, holder: Arc<Holder>, round: usize) -> Result<(), Error> {
    let foreign = try_lock(&client, &holder, ["/u2", "/u1"][round % 2]).await?;
    assert!(foreign.is_none(), "the other machine has lost its lock");
    let target = try_lock(&client, &holder, "/shared").await?.expect("the lock is free");
    let (shared, record) = (path("/shared"), |round: usize| vec![round as u8; RECORD_BYTES]);
    let expected = Vec::from_iter((0..round).map(record)).concat();
    assert!(
        client.read(&shared).await? == expected,
        "a record is wrong in round {round}"
    );
    client
        .fenced_by(&holder)
        .open_file(&shared)
        .await?
        .append(record(round))
        .await?;
    assert!(
        !client.stat(&shared).await?.degraded,
        "the append of round {round} lacks a replica"
    );
    holder.change(target, LockRanges::default()).await.map(drop)
}

/// Returns the code and the subject of each finding that blames a host or a link.
fn blamed(overview: &Overview) -> BTreeSet<(&str, &str)> {
    let mut blamed = BTreeSet::new();
    for finding in &overview.findings {
        let code = finding.code.as_str();
        assert_ne!(code, "CHUNKS_MISSING");
        if OF_NETWORK.contains(&code) || OF_PROCESS.contains(&code) {
            blamed.extend(finding.subjects.iter().map(|subject| (code, subject.as_str())));
        }
    }
    blamed
}

pub(super) async fn assert_network_is_healthy() {
    let overview = await_overview("a leader", |overview| Some(overview.clone())).await;
    let blamed = blamed(&overview);
    assert!(!blamed.iter().any(|(code, _)| OF_NETWORK.contains(code)), "{blamed:?}");
}
