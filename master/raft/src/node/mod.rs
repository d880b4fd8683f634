//! Starts Raft on this master: directory, databases, runtime, listener, first membership.
//!
//! Order: lock and check the directory; open log and rows; ask the peers whether this master has acknowledged more to them
//! than its directory holds, and wait until every lease that it granted before the start has ended, replaying the log
//! meanwhile; start Raft; listen. The runtime is Raft's own, so that no client's request can delay a heartbeat.

use std::collections::BTreeMap;
use std::net::TcpListener;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use gabion_protocol::config::Span;
use gabion_protocol::ids::{ClusterId, Incarnation};
use gabion_protocol::net::TlsPolicy;
use gabion_protocol::process::byte_threads;
use openraft::async_runtime::WatchReceiver as _;
use openraft::errors::{InitializeError, RaftError};
use openraft::{Config, SnapshotPolicy};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use crate::blocking::blocking;
use crate::directory::marker::Marker;
use crate::directory::peers::Peers;
use crate::directory::stale;
use crate::directory::{Directory, DirectoryError};
use crate::failure::Failure;
use crate::fleet::FleetMonitor;
use crate::handle::{Leadership, Node, Parts, RaftHandle, leadership, quorum_age};
use crate::leadership::fitness::probes;
use crate::leadership::succession::Succession;
use crate::leadership::suspend::SuspendDetector;
use crate::leadership::timings::Timings;
use crate::leadership::truce::Truce;
use crate::log::chain::LogError;
use crate::log::old_entries;
use crate::log::retention::{self, Retention};
use crate::log::store::{LogStore, Writer};
use crate::log::wal::stamp::enable_recycling;
use crate::machine::replay::replay_committed;
use crate::machine::{Machine, StateMachine};
use crate::network::Network;
use crate::network::addresses::book::{AddressBook, Profile};
use crate::network::addresses::exchange;
use crate::network::connections::{Local, PeerConnections, Purpose};
use crate::network::service::{Raft, Service};
use crate::network::wire::{Request, Response};
use crate::restore::replaced;
use crate::root_keys::Keyring;
use crate::snapshots::Snapshots;
use crate::snapshots::receiver::SnapshotReceiver;
use crate::space::SpaceOptions;
use crate::store::memory::{Memory, MemoryLimits};
use crate::store::states::States;
use crate::store::{StoreError, durable};
use crate::types::MasterNode;
use crate::{EXPORT_DIR, INCOMING_DIR, LOG_DIR, SNAPSHOT_DIR, STATE_DIR};
use gabion_state::rows::RowsError;

/// Most threads of Raft's runtime: one can read old entries for a peer while the other sends heartbeats.
const RUNTIME_THREADS_MAX: usize = 2;
/// Longest pause between attempts to form the first membership, while not all listed masters run.
const BOOTSTRAP_PAUSE: Duration = Duration::from_millis(200);
/// The first such pause; each is twice the one before. Masters that are started together can be reached within milliseconds.
const BOOTSTRAP_PAUSE_FIRST: Duration = Duration::from_millis(10);
/// Longest wait for a listed master to answer whether it is new.
const BOOTSTRAP_ASK: Duration = Duration::from_millis(1500);

/// Time settings and sizes; the defaults suit masters that are close to each other.
#[derive(Debug, Clone)]
pub struct Tuning {
    /// Heartbeats, leases and elections.
    pub timings: Timings,
    /// Whether a leader answers reads without asking a majority while its lease is fresh.
    pub lease_reads: bool,
    /// Number of log entries after which a snapshot is made.
    pub snapshot_every: u64,
    /// Number of entries that the log keeps although a snapshot covers them: a master that lags by fewer catches up from the
    /// log.
    pub keep_entries: u64,
    /// Size of the log in bytes up to which more entries are kept; `None` to derive it from the size of the disk.
    pub keep_bytes: Option<u64>,
    /// Smallest number of entries that are removed from the log at a time.
    pub purge_batch: u64,
    /// Bytes of log entries that are kept in memory.
    pub log_cache_bytes: usize,
    /// Memory limits of RocksDB.
    pub memory: MemoryLimits,
}

impl Default for Tuning {
    fn default() -> Self {
        Self {
            timings: Timings::default(),
            lease_reads: true,
            snapshot_every: 200_000,
            keep_entries: 50_000,
            keep_bytes: None,
            purge_batch: 4096,
            log_cache_bytes: 32 << 20,
            memory: MemoryLimits::default(),
        }
    }
}

impl Tuning {
    /// Returns openraft's configuration for these settings.
    fn config(&self, cluster: ClusterId) -> Result<Arc<Config>, StartError> {
        let election = self.timings.election();
        let config = Config {
            cluster_name: cluster.to_string(),
            heartbeat_interval: Span(self.timings.heartbeat()).millis(),
            election_timeout_min: Span(election.start).millis(),
            election_timeout_max: Span(election.end).millis(),
            max_payload_entries: 1024,
            max_append_entries: Some(4096),
            api_channel_size: Some(8192),
            snapshot_policy: SnapshotPolicy::LogsSinceLast(self.snapshot_every),
            // `log_retention` removes entries, not openraft.
            max_in_snapshot_log_to_keep: u64::MAX,
            install_snapshot_timeout: 10_000,
            backoff: Some("50ms 100ms 200ms 400ms 1s".to_owned()),
            enable_pre_vote: Some(true),
            quorum_loss_probe_interval: Some(Span(self.timings.silence()).millis()),
            // Rows are not flushed when entries are applied, so a restarted leader must be elected again.
            enable_leader_restore: Some(false),
            ..Config::default()
        };
        let config = config
            .validate()
            .map_err(|error| StartError::Tuning(error.to_string()))?;
        Ok(Arc::new(config))
    }
}

/// What Raft needs to start.
#[derive(derive_more::Debug)]
#[debug("RaftOptions({id:?}, {cluster}, {dir:?}, {members:?})")]
pub struct RaftOptions {
    /// Id of this master; never one whose directory was lost.
    pub id: u64,
    /// Id of the cluster.
    pub cluster: ClusterId,
    /// The cluster's root keys, from which masters derive each other's keys.
    pub keyring: Keyring,
    /// Identifies this run of the process.
    pub incarnation: Incarnation,
    /// The cluster's TLS mode, as this master knows it.
    pub tls: TlsPolicy,
    /// This master's directory.
    pub dir: PathBuf,
    /// A directory on another disk, in which this master records that it has been a member of the cluster.
    pub marker_dir: Option<PathBuf>,
    /// A listener that is bound to this master's Raft address.
    pub listener: TcpListener,
    /// The first members, this one included; the same on all of them. Ignored once the cluster exists.
    pub members: BTreeMap<u64, MasterNode>,
    /// More Raft addresses at which to look for other masters, by their ids.
    pub listed: BTreeMap<u64, String>,
    /// What this master reports about its configuration.
    pub profile: Profile,
    /// The state machine that applies commands.
    pub machine: Arc<dyn Machine>,
    /// What this master knows of the chunkservers' heartbeats; a new leader asks for it.
    pub fleet: Arc<FleetMonitor>,
    /// Time settings and sizes.
    pub tuning: Tuning,
    /// Bytes kept in reserve for when the disk is full; `None` to derive them from the size of the disk.
    pub reserve: Option<u64>,
}

/// Why Raft does not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The directory must not be used, or its files cannot be read or written.
    #[error(transparent)]
    Directory(#[from] DirectoryError),
    /// The log is damaged, or cannot be opened.
    #[error(transparent)]
    Log(#[from] LogError),
    /// Rows or snapshots are damaged, or cannot be opened.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The rows cannot be read, or were written by a newer version.
    #[error(transparent)]
    Rows(#[from] RowsError),
    /// openraft does not accept the settings.
    #[error("invalid raft settings: {0}")]
    Tuning(String),
    /// The operating system refuses something, such as a thread or a socket.
    #[error("cannot start raft: {0}")]
    System(#[from] std::io::Error),
    /// The directory holds less than this master has acknowledged to a peer.
    #[error("this master's directory is stale: master {peer} reports that {what}")]
    Forgotten {
        /// Id of that peer.
        peer: u64,
        /// What the directory lacks.
        what: String,
    },
    /// A restore has replaced this master, or its log cannot be applied.
    #[error(transparent)]
    Stopped(Failure),
    /// openraft does not accept what is on disk.
    #[error("raft cannot start from the data on disk: {0}")]
    Raft(String),
}

impl StartError {
    /// Returns whether data on disk is damaged, so that another start would fail in the same way.
    #[must_use]
    pub fn is_damage(&self) -> bool {
        match self {
            Self::Log(error) => error.is_damage(),
            Self::Stopped(failure) => matches!(failure, Failure::Damaged(_)),
            Self::Store(error) | Self::Directory(DirectoryError::Store(error)) => error.is_damage(),
            Self::Rows(error) => matches!(error, RowsError::Corrupt { .. }),
            // openraft takes errors of the store as those of the system.
            Self::System(error) => {
                let inner = error.get_ref().and_then(|inner| inner.downcast_ref::<StoreError>());
                inner.is_some_and(StoreError::is_damage)
            }
            Self::Directory(_) | Self::Tuning(_) | Self::Forgotten { .. } | Self::Raft(_) => false,
        }
    }

    /// Returns whether only a newer release can use the data on disk.
    #[must_use]
    pub fn needs_newer_release(&self) -> bool {
        matches!(
            self,
            Self::Rows(RowsError::Newer { .. } | RowsError::Undecodable { .. }) | Self::Stopped(Failure::Newer(_))
        )
    }
}

/// Everything that was opened from disk, and when the directory was locked: the process before this one had ended by then.
type Opened = (Parts, StateMachine, Arc<Peers>, Instant);

/// Starts Raft on a runtime of its own.
///
/// # Errors
/// [`StartError`]; nothing is left running.
pub async fn start(options: RaftOptions) -> Result<RaftHandle, StartError> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(byte_threads().min(RUNTIME_THREADS_MAX))
        .thread_name("raft")
        .enable_all()
        .build()?;
    let started = runtime.spawn(start_inside(options)).await;
    match started.unwrap_or_else(|error| Err(StartError::System(std::io::Error::other(error)))) {
        Ok((mut node, parts)) => {
            node.parts = Mutex::new(Some((runtime, parts)));
            Ok(RaftHandle(Arc::new(node)))
        }
        Err(error) => {
            runtime.shutdown_background();
            Err(error)
        }
    }
}

/// Opens and checks everything in the master's directory. Waits for the disk.
fn open(options: &RaftOptions) -> Result<Opened, StartError> {
    let limits = options.tuning.memory;
    let room = SpaceOptions {
        reserve: options.reserve,
        write_buffer: limits.write_buffer_bytes as u64,
        write_buffers: limits.write_buffers_bytes as u64,
    };
    let directory = Directory::open(&options.dir, options.cluster, options.id, room)?;
    let locked = Instant::now();
    directory.check_complete()?;
    let memory = Memory::new(options.tuning.memory);
    let states = States::open(&directory.join(STATE_DIR), &memory)?;
    options.machine.check(&*states.current())?;
    let snapshots = Snapshots::open(&directory.join(SNAPSHOT_DIR), &memory)?;
    // Copies for backups do not outlive the process that made them.
    durable::remove_dir(&directory.join(EXPORT_DIR))?;
    let space = Some(Arc::clone(directory.space()));
    let cache = options.tuning.log_cache_bytes;
    // This master never needs entries again that both its rows and its snapshot contain.
    let snapshot = snapshots.current().and_then(|snapshot| snapshot.applied().last);
    let covered = snapshot.min(states.current().applied()?.last).map_or(0, |id| id.index);
    let verify_from = covered.saturating_sub(options.tuning.keep_entries);
    let log_dir = directory.join(LOG_DIR);
    enable_recycling(&log_dir)?;
    let (log, writer) = LogStore::open(&log_dir, &memory.log_options(), verify_from, cache, space.clone())?;
    log.database().warm_up(limits.write_buffer_bytes);
    directory.mark_complete()?;
    let machine = StateMachine::new(Arc::clone(&options.machine), states, snapshots, true, space)?;
    let peers = Arc::new(Peers::open(directory.join("peers"))?);
    if !log.is_pristine() {
        peers.enforce()?;
    }
    Ok((Parts { log, writer, directory }, machine, peers, locked))
}

/// Starts Raft; runs on its own runtime.
async fn start_inside(options: RaftOptions) -> Result<(Node, Parts), StartError> {
    let config = options.tuning.config(options.cluster)?;
    let timings = options.tuning.timings;
    let lease = timings.lease();
    let open = move || open(&options).map(|opened| (options, opened));
    let (options, opened) = blocking(open).await.map_err(std::io::Error::other)??;
    // The directory is named first so that it stays locked until all else is dropped.
    let (Parts { directory, log, writer }, machine, peers, locked) = opened;
    if log.is_pristine() {
        options.keyring.be_cautious();
    }
    let local = Local {
        id: options.id,
        cluster: options.cluster,
        keyring: options.keyring,
        boot: directory.boot(),
        incarnation: directory.incarnation(options.incarnation),
        tls: options.tls,
    };
    let book = AddressBook::new(options.profile, options.listed);
    let links = Arc::new(PeerConnections::new(local, Arc::clone(&peers), book));
    let inner = Arc::clone(&machine.inner);
    let cannot_start = |message| inner.failure().map_or(StartError::Raft(message), StartError::Stopped);
    // A directory that is used for the first time cannot have lost anything.
    if !log.is_pristine() || directory.boot() > 1 {
        // A vote given before the restart promised its leader this much time, and openraft does not store when that was.
        let promised = tokio::time::sleep_until(locked + lease);
        let checked = stale::check(&links, &log, &machine.inner, &options.members);
        let replayed = replay_committed(log.clone(), machine.clone());
        let (forgotten, replayed, ()) = tokio::join!(checked, replayed, promised);
        let forgotten = replaced::reason(&links, &log).map(StartError::Stopped).or(forgotten);
        if let Some(error) = forgotten.or_else(|| replayed.err().map(|error| cannot_start(error.to_string()))) {
            return Err(close(log, writer, error).await);
        }
    }
    let network = Network {
        links: Arc::clone(&links),
        readable: log.readable(),
        truce: Truce::new(log.reader(), timings),
        alarm: inner.states.alarm.clone(),
    };
    let raft = match Raft::new(options.id, config, network, log.clone(), machine).await {
        Ok(raft) => raft,
        Err(fatal) => {
            // openraft looks at some old entries, and does not say whether it has failed for their damage.
            let damage = old_entries::verify(&log).await.err();
            let error = damage.map_or_else(|| cannot_start(fatal.to_string()), StartError::Log);
            return Err(close(log, writer, error).await);
        }
    };
    options.listener.set_nonblocking(true)?;
    let listener = tokio::net::TcpListener::from_std(options.listener)?;
    gabion_protocol::net::lengthen_queue(&listener);
    let succession = Arc::new(Succession::new(raft.clone(), log.clone(), timings));
    tokio::spawn(Arc::clone(&succession).run(Arc::clone(&links)));
    let service = Service {
        links: Arc::clone(&links),
        space: Arc::clone(directory.space()),
        fleet: Arc::clone(&options.fleet),
        succession: Arc::clone(&succession),
        raft: raft.clone(),
        log: log.clone(),
        machine: Arc::clone(&inner),
        receiver: Arc::new(Mutex::new(SnapshotReceiver::new(directory.join(INCOMING_DIR)))),
    };
    tokio::spawn(Arc::new(service).run(listener));
    tokio::spawn(probes::run(raft.clone(), Arc::clone(&links)));
    tokio::spawn(exchange::run(raft.clone(), Arc::clone(&links)));
    tokio::spawn(Arc::clone(&links).close_retired());
    let (told, watched) = watch::channel(Leadership::default());
    let (ends, ended) = watch::channel(None);
    let marker = options
        .marker_dir
        .map(|dir| Marker::new(&dir, options.cluster, options.id));
    let watching = watch_leadership(raft.clone(), log.clone(), peers, marker.clone(), lease, told);
    let (replacing, ends_replaced) = (replaced::watch(Arc::clone(&links), log.clone()), ends.clone());
    tokio::spawn(async move { ends_replaced.send_replace(Some(replacing.await)) });
    let (unverified, ends_too) = (log.clone(), ends.clone());
    tokio::spawn(async move { ends.send_replace(Some(watching.await)) });
    tokio::spawn(async move {
        if let Err(error) = old_entries::verify(&unverified).await {
            ends_too.send_replace(Some(unverified.failure(error.to_string())));
        }
    });
    let space = Arc::clone(directory.space());
    let retention = Retention {
        entries: options.tuning.keep_entries,
        bytes: options.tuning.keep_bytes.unwrap_or_else(|| space.old_log_bytes()),
        batch: options.tuning.purge_batch,
    };
    tokio::spawn(retention::run(raft.clone(), log.clone(), space, retention));
    tokio::spawn(bootstrap(
        raft.clone(),
        log.clone(),
        Arc::clone(&links),
        options.members,
        marker,
    ));
    let node = Node {
        stats: Arc::clone(log.stats()),
        raft,
        machine: inner,
        links,
        leadership: watched,
        ended,
        sleep: SuspendDetector::new(),
        timings,
        trusted: match options.tuning.lease_reads {
            true => Timings::TRUSTED,
            false => Duration::ZERO,
        },
        proposals: Arc::default(),
        handing_over: AtomicU64::new(0),
        changing: tokio::sync::Mutex::default(),
        space: Arc::clone(directory.space()),
        fleet: options.fleet,
        succession: Arc::downgrade(&succession),
        parts: Mutex::new(None),
    };
    Ok((node, Parts { log, writer, directory }))
}

/// Closes the log of a start that has failed with `error`, and returns that. The log's writer must have ended before the
/// directory can be used again.
async fn close(log: LogStore, writer: Writer, error: StartError) -> StartError {
    drop(log);
    let _ = blocking(move || writer.join()).await;
    error
}

/// Publishes who leads in `leadership_sender`. Once this master has voted or logged anything, it also makes `peers` refuse stale
/// directories, and creates the `marker`. Returns when Raft ends, with the reason.
async fn watch_leadership(
    raft: Raft,
    log: LogStore,
    peers: Arc<Peers>,
    mut marker: Option<Marker>,
    lease: Duration,
    leadership_sender: watch::Sender<Leadership>,
) -> Failure {
    let mut metrics = raft.metrics();
    let mut roles = raft.server_metrics();
    let id = raft.node_id();
    let mut enforced = false;
    loop {
        let (now, age) = {
            let metrics = metrics.borrow_and_update();
            if let Err(fatal) = &metrics.running_state {
                leadership_sender.send_modify(|now| now.established = false);
                return log.failure(fatal.to_string());
            }
            (leadership(&metrics, lease), quorum_age(&metrics))
        };
        let is_rising = now.leader == Some(*id) && !now.established;
        // An established leader checks again when its lease ends, unless the lease was renewed meanwhile.
        let wait = match age {
            Some(age) if now.established && age < lease => lease - age,
            _ => lease / 4,
        };
        leadership_sender.send_if_modified(|before| {
            let changed = *before != now;
            *before = now;
            changed
        });
        if !enforced && !log.is_pristine() {
            if let Some(marker) = marker.take() {
                // The marker is on another disk, which must not delay this master.
                drop(blocking(move || marker.create()));
            }
            let peers = Arc::clone(&peers);
            let stored = blocking(move || peers.enforce().map_err(|error| error.to_string())).await;
            match stored.unwrap_or_else(|error| Err(error.to_string())) {
                Ok(()) => enforced = true,
                Err(error) => tracing::error!(%error, "cannot save the list of known masters"),
            }
        }
        // Each log entry changes the metrics several times, and each change would wake this task. Only a leader that is not
        // established yet needs to react to all of them.
        let heard = async {
            if is_rising {
                metrics.changed().await.is_ok()
            } else {
                roles.changed().await.is_ok()
            }
        };
        if timeout(wait, heard).await == Ok(false) && metrics.borrow_and_update().running_state.is_ok() {
            return Failure::Other("raft has stopped".to_owned());
        }
    }
}

/// Forms the first membership: the master with the lowest listed id does that, once every listed master has answered that it
/// is new. The others only ask, so that a master whose directory was emptied learns from its peers that they refuse it, and
/// logs it. A master that has a `marker` never forms a cluster again.
async fn bootstrap(
    raft: Raft,
    log: LogStore,
    links: Arc<PeerConnections>,
    members: BTreeMap<u64, MasterNode>,
    marker: Option<Marker>,
) {
    let marker = blocking(move || marker?.find()).await.ok().flatten();
    let id = links.local.id;
    let forms = members.first_key_value().is_some_and(|(lowest, _)| *lowest == id);
    let mut pause = BOOTSTRAP_PAUSE_FIRST;
    let mut logged = None;
    while log.is_pristine() {
        let everyone = ask_whether_new(&links, &members).await;
        if let (Everyone::New, Some(marker), false) = (&everyone, &marker, members.is_empty()) {
            return tracing::error!(
                marker = %marker.display(),
                "refusing to form a new cluster: the masters' directories are empty, but this master has been a member \
                 before; mount their disks and restart the masters, or run `gabion-master restore` if the disks are lost"
            );
        }
        match everyone {
            Everyone::New if !forms => return,
            Everyone::New => match raft.initialize(members.clone()).await {
                Ok(()) => return tracing::info!(members = ?members.keys(), "bootstrapped a new cluster"),
                Err(RaftError::APIError(InitializeError::NotAllowed(_))) => return,
                Err(error) => tracing::error!(%error, "cannot initialise the raft membership"),
            },
            Everyone::Exists(other) => {
                return tracing::info!(other, "the cluster already exists; waiting for its leader");
            }
            // Masters that are started together need a moment, which is not worth a warning.
            Everyone::Silent(why) if pause == BOOTSTRAP_PAUSE && logged.as_ref() != Some(&why) => {
                tracing::warn!(%why, "cannot bootstrap the cluster until all masters in the members list respond");
                logged = Some(why);
            }
            Everyone::Silent(why) => {
                tracing::debug!(%why, "waiting for all listed masters to form the cluster")
            }
        }
        if let Some(why) = links.refused.lock().clone() {
            return tracing::error!(
                why,
                "this master cannot rejoin the cluster, because its directory is empty or older than the other \
                 masters expect; restart it with an empty directory, an unused id and `join = true`, then run \
                 `gabion admin raft add`"
            );
        }
        tokio::time::sleep(pause).await;
        pause = (pause * 2).min(BOOTSTRAP_PAUSE);
    }
}

/// What the other listed masters have answered: all are new, one belongs to a cluster, or at least one did not answer.
enum Everyone {
    New,
    Exists(u64),
    Silent(String),
}

async fn ask_whether_new(links: &Arc<PeerConnections>, members: &BTreeMap<u64, MasterNode>) -> Everyone {
    let mut silent = None;
    for (other, node) in members.iter().filter(|(id, _)| **id != links.local.id) {
        let peer = (*other, node);
        let asked = links.ask(peer, Purpose::Control, &Request::Status, BOOTSTRAP_ASK);
        match asked.await {
            Ok(Response::Status { pristine: true, .. }) => {}
            Ok(Response::Status { pristine: false, .. }) => return Everyone::Exists(*other),
            Ok(unexpected) => silent = Some(format!("unexpected response from master {other}: {unexpected:?}")),
            Err(error) => silent = Some(format!("master {other}: {error}")),
        }
    }
    silent.map_or(Everyone::New, Everyone::Silent)
}

#[cfg(test)]
mod tests;
