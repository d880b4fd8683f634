//! The masters and the simulated chunkservers of one scenario, and what all scenarios observe of them.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use gabion_client::{Client, Config, Operator};
use gabion_protocol::ServerId;
use gabion_protocol::keys::{Identity, Role};
use gabion_protocol::messages::master::Health;
use tokio::task::JoinSet;

use super::caller::{Caller, dialer};
use super::masters::{Host, MASTERS, Masters, Purpose, ROOT_KEY};
use super::options::{Fleet, POLL};
use super::simulator::{Description, Simulator};
use super::writer::Writer;

/// What a cluster begins with.
#[derive(Debug)]
pub(super) enum Origin<'a> {
    /// Nothing but this many empty chunkservers.
    Empty(usize),
    /// The same, with a single master that is set up for loading.
    Loading(usize),
    /// A saved cluster, with the address that it had.
    Saved(&'a Path, Ipv4Addr, &'a [Description]),
}

/// A running cluster.
#[derive(Debug)]
pub(super) struct Cluster {
    pub(super) options: Fleet,
    pub(super) simulator: Arc<Simulator>,
    /// The library, for work that moves no bytes.
    pub(super) client: Client,
    pub(super) operator: Operator,
    /// The tasks of the simulated chunkservers.
    tasks: JoinSet<()>,
    pub(super) masters: Masters,
}

impl Cluster {
    /// Starts a cluster in the new directory `dir`, and waits until the leader considers all chunkservers alive.
    pub(super) async fn start(options: &Fleet, dir: &Path, origin: Origin<'_>) -> Result<Self> {
        std::fs::create_dir(dir).with_context(|| format!("cannot create {}", dir.display()))?;
        let (host, servers) = match origin {
            Origin::Empty(count) | Origin::Loading(count) => {
                (Host::claim(None)?, (0..count).map(|_| Description::empty()).collect())
            }
            Origin::Saved(saved, ip, servers) => {
                copy_masters(saved, dir)?;
                (Host::claim(Some(ip))?, servers.to_vec())
            }
        };
        let purpose = match origin {
            Origin::Loading(_) => Purpose::Loading,
            Origin::Empty(_) | Origin::Saved(..) => Purpose::Measuring,
        };
        let mut masters = Masters::new(options, dir, host, purpose)?;
        let simulator = Arc::new(Simulator::new(options, &masters));
        for description in servers {
            simulator.add(description);
        }
        if let Origin::Saved(saved, ..) = origin {
            simulator.read_replicas(saved)?;
        }
        // Only now, because reading the replicas can take so long that the masters would count all servers as lost.
        masters.start()?;
        let (role, id) = (Role::Operator, "bench".to_owned());
        let config = Config::new(masters.addresses(), masters.root.issue(&Identity { role, id }));
        let client = Client::connect(config).await;
        masters.check_running()?;
        let client = client?;
        let mut cluster = Self {
            options: options.clone(),
            simulator,
            operator: client.operator(),
            client,
            tasks: JoinSet::new(),
            masters,
        };
        cluster.start_servers(0).await?;
        Ok(cluster)
    }

    /// Starts the simulated chunkservers from the position `first` on, and waits until they are alive.
    pub(super) async fn start_servers(&mut self, first: usize) -> Result<()> {
        self.simulator.start(first, &mut self.tasks).await?;
        let are_alive = async || {
            self.masters.check_running()?;
            Ok(self.simulator.have_all_reported() && self.suspects().await?.is_empty())
        };
        POLL.until("the leader has heard from all chunkservers", are_alive)
            .await
    }

    /// Stops the simulated chunkservers.
    pub(super) async fn stop_servers(&mut self) {
        self.tasks.shutdown().await;
    }

    /// Ends all processes, and removes the cluster's directory.
    pub(super) async fn stop(mut self) -> Result<()> {
        self.stop_servers().await;
        self.masters.check_running()?;
        self.masters.kill_all();
        Ok(std::fs::remove_dir_all(&self.masters.dir)?)
    }

    /// Returns the position of the master that leads.
    pub(super) fn leader(&self) -> usize {
        (self.simulator.epoch().leader.0 as usize).saturating_sub(1)
    }

    /// Returns a client that is not connected yet.
    pub(super) fn caller(&self) -> Caller {
        let dialer = dialer(&self.masters.root, Role::Client, "bench");
        Caller::new(dialer, self.masters.addresses().into(), self.leader())
    }

    pub(super) fn writer(&self) -> Writer {
        Writer {
            caller: self.caller(),
            simulator: Arc::clone(&self.simulator),
            chunk_bytes: self.options.shape.chunk_size.0,
        }
    }

    /// Returns the chunkservers that the leader does not consider alive, although they are.
    pub(super) async fn suspects(&self) -> Result<BTreeSet<ServerId>> {
        let (servers, dead) = (self.operator.servers().await?.1, self.simulator.dead());
        let silent = servers.iter().filter(|server| server.info.health != Health::Alive);
        let silent = silent.map(|server| server.info.server);
        Ok(silent.filter(|server| !dead.contains(server)).collect())
    }

    /// Starts to measure the CPU time of the master that leads now.
    pub(super) fn stopwatch(&self) -> Result<Stopwatch> {
        let leader = self.leader();
        Ok(Stopwatch {
            leader,
            cpu_seconds: self.masters.usage(leader)?.cpu_seconds,
            began: Instant::now(),
        })
    }

    /// Returns the seconds that have passed on `stopwatch`, and the CPU seconds that the leader has used in them. The latter
    /// are not a number if another master leads by now.
    pub(super) fn elapsed(&self, stopwatch: &Stopwatch) -> Result<(f64, f64)> {
        let used = self.masters.usage(stopwatch.leader)?.cpu_seconds - stopwatch.cpu_seconds;
        let used = if self.leader() == stopwatch.leader {
            used
        } else {
            f64::NAN
        };
        Ok((stopwatch.began.elapsed().as_secs_f64(), used))
    }
}

/// The beginning of a measurement of the leader.
#[derive(Debug)]
pub(super) struct Stopwatch {
    leader: usize,
    cpu_seconds: f64,
    began: Instant,
}

/// Waits until `holds` returns true, and returns the seconds since `began`; `None` if that takes longer than `limit`.
pub(super) async fn seconds_until(began: Instant, limit: Duration, holds: impl Fn() -> bool) -> Option<f64> {
    while !holds() {
        if began.elapsed() > limit {
            return None;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    Some(began.elapsed().as_secs_f64())
}

/// Copies the root key and the directories of stopped masters from one cluster's directory to another's.
pub(super) fn copy_masters(from: &Path, to: &Path) -> Result<()> {
    let names = (1..=MASTERS).map(|id| format!("m{id}")).chain([ROOT_KEY.to_owned()]);
    for entry in names.flat_map(|name| walkdir::WalkDir::new(from.join(name))) {
        let entry = entry?;
        let (source, target) = (entry.path(), to.join(entry.path().strip_prefix(from)?));
        // RocksDB never changes its tables, so the copies can share them.
        let is_table = source.extension().is_some_and(|extension| extension == "sst");
        if entry.file_name() == "reserve" {
            // A master allocates this file again. Writing a copy of it would slow down the log's syncs.
        } else if entry.file_type().is_dir() {
            std::fs::create_dir(&target)?;
        } else if !is_table || std::fs::hard_link(source, &target).is_err() {
            std::fs::copy(source, &target).with_context(|| format!("cannot copy {}", source.display()))?;
        }
    }
    Ok(())
}
