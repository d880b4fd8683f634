//! Starts and stops a master.

use std::net::TcpListener;
use std::sync::Arc;
use std::time::Instant;

use futures_util::future::BoxFuture;
use gabion_protocol::error::{ErrorCode, WireError};
use gabion_protocol::ids::Incarnation;
use gabion_protocol::machine;
use gabion_protocol::messages::master::DiskEncryption;
use gabion_protocol::mounts::{self, MISSING_MOUNT_HELP};
use gabion_protocol::net::{ConnectionLimiter, ConnectionLimits};
use gabion_protocol::process::monotonic;
use gabion_status::HttpPort;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::access::Keys;
use super::memory::Memory;
use super::operators::encryption;
use super::operators::http::{MasterSource, count_leader_changes};
use super::operators::{overview, tls};
use super::requests::listen;
use super::shared::{Master, liveness_timeouts};
use super::workers;
use crate::config::Config;
use gabion_raft::directory::DirectoryError;
use gabion_raft::fleet::FleetMonitor;
use gabion_raft::root_keys::Keyring;
use gabion_raft::space::is_full;
use gabion_raft::store::memory::MemoryLimits;
use gabion_raft::store::staged_write::StagedWrite;
use gabion_raft::{
    self, Failure, Machine, OwnAddress, Profile, RaftHandle, RaftOptions, STALE_HELP, STALE_WHY, StartError, Timings,
    Tuning,
};
use gabion_state::rows::{Batch, Changes, REPLACE_MASTER_HELP, Rows, RowsError};
use gabion_state::{LogAt, Reply, level};

const NEWER_HELP: &str = "run the same release on this master as on the others; its directory has not been modified";

/// Returns the message for a master that does not start because of `cause`.
fn cannot_start(cause: impl std::fmt::Display) -> String {
    format!("cannot start the master: {cause}")
}

/// Explains why Raft does not start, or why the master's directory cannot be used.
fn raft_error(cause: &StartError) -> WireError {
    let error = |code| WireError::new(code, cannot_start(cause));
    match cause {
        _ if is_full(cause) => error(ErrorCode::NoSpace)
            .why("the disk is full, and the space that the master had reserved for emergencies is used up")
            .help("free up space on the disk, or stop the master and move its directory to a larger disk"),
        StartError::Forgotten { .. } => error(ErrorCode::StaleDirectory).why(STALE_WHY).help(STALE_HELP),
        StartError::Stopped(Failure::Replaced { .. }) => {
            error(ErrorCode::StaleDirectory).help(gabion_raft::REPLACED_HELP)
        }
        StartError::Directory(DirectoryError::InUse { .. }) => error(ErrorCode::Conflict),
        StartError::Directory(DirectoryError::NotOurs { .. }) => error(ErrorCode::WrongCluster),
        StartError::Directory(DirectoryError::Incomplete { .. }) => {
            error(ErrorCode::StaleDirectory).help(REPLACE_MASTER_HELP)
        }
        _ if cause.needs_newer_release() => error(ErrorCode::WrongVersion).help(NEWER_HELP),
        _ if cause.is_damage() => error(ErrorCode::Corrupt).help(REPLACE_MASTER_HELP),
        StartError::Tuning(_) => error(ErrorCode::InvalidArgument),
        StartError::Log(_) | StartError::Stopped(_) | StartError::Raft(_) => {
            error(ErrorCode::DiskFailed).help(format!("if the disk is healthy, {REPLACE_MASTER_HELP}"))
        }
        _ => error(ErrorCode::DiskFailed),
    }
}

/// Raft drives the state machine, and keeps what is in memory of its rows up to date.
impl Machine for Memory {
    fn apply(&self, batch: &mut Batch<'_>, at: LogAt, command: &[u8]) -> Result<Reply, RowsError> {
        let began = Instant::now();
        let reply = self.leases.apply(batch, at, command);
        self.entry_costs
            .record(at.index, began.elapsed(), batch.changes().len());
        reply
    }

    fn observe(&self, changes: &Changes, index: u64) {
        self.heartbeat_rows.observe(changes, index);
        self.servers.orders.observe(changes, index);
        if self.replica_counts.observe(changes, index) {
            self.health.outdate_overview();
        }
    }

    fn check(&self, rows: &dyn Rows) -> Result<(), RowsError> {
        level::check_rows(rows)
    }

    fn before_write(&self, write: &StagedWrite<'_>, index: u64) -> Result<(), RowsError> {
        self.replica_digests.apply_changes(write, index)
    }

    fn snapshot_installed(&self) {
        self.replica_digests.forget();
        self.heartbeat_rows.forget();
        self.servers.orders.forget();
        self.replica_counts.outdate();
    }
}

/// A running master.
#[derive(Debug)]
pub struct Running {
    pub(super) master: Arc<Master>,
    background: CancellationToken,
    tasks: TaskTracker,
    http: HttpPort,
}

/// Starts a master with the settings `config`. Its requests are served on the current runtime; Raft brings its own.
///
/// # Errors
/// The reason for the operator. Nothing is left running then.
// Boxed here, so that all that a master does is compiled with this crate: an `async fn` is compiled once more with each
// program that awaits it.
pub fn start(config: &Config) -> BoxFuture<'_, Result<Running, WireError>> {
    let limits = ConnectionLimits::with_clients(config.client_connections);
    tracing::info!(
        client_connections = limits.clients,
        "limiting the connections of clients"
    );
    Box::pin(start_with(config, limits))
}

/// As [`start`], with the connection limits `seats`.
pub(super) async fn start_with(config: &Config, seats: ConnectionLimits) -> Result<Running, WireError> {
    let ring = open_keyring(config)?;
    if !gabion_raft::directory::has_identity(&config.dir) {
        mounts::require_mounted(&config.dir)
            .map_err(|cause| WireError::new(ErrorCode::DiskFailed, cannot_start(cause)).help(MISSING_MOUNT_HELP))?;
    }
    let disk_encryption = gabion_protocol::encryption::of_directory(&config.dir, config.assume_encrypted);
    // Ports first: a second process on the same settings fails before it touches the directory.
    let raft_listener = bind("raft_listen", &config.raft_listen)?;
    let client_listener = bind("client_listen", &config.client_listen)?;
    let client_listener =
        tokio::net::TcpListener::from_std(client_listener).map_err(|cause| raft_error(&StartError::System(cause)))?;
    let http = HttpPort::open(&config.http_settings()).await?;
    let incarnation = Incarnation::random();
    let memory = Arc::<Memory>::default();
    let keys = Keys {
        cluster: ring.cluster(),
        ring,
        heartbeat_rows: Arc::clone(&memory.heartbeat_rows),
    };
    let fleet = Arc::new(FleetMonitor::new(liveness_timeouts(config)));
    let tls = tls::first_policy(&config.dir);
    // A master that joins a running cluster does not form one.
    let founders = config.members.iter().filter(|_| !config.join);
    let members = founders.map(|member| (member.id, member.node())).collect();
    let raft = gabion_raft::start(RaftOptions {
        id: config.id,
        cluster: keys.cluster,
        keyring: keys.ring.clone(),
        incarnation,
        tls: tls.clone(),
        dir: config.dir.clone(),
        marker_dir: config
            .marker_dir
            .clone()
            .or_else(|| Some(config.key_file.as_ref()?.parent()?.to_owned())),
        listener: raft_listener,
        members,
        listed: config
            .members
            .iter()
            .map(|member| (member.id, member.raft.clone()))
            .collect(),
        profile: profile(config, disk_encryption),
        machine: memory.clone(),
        fleet: Arc::clone(&fleet),
        tuning: tuning(config),
        reserve: config.reserve.map(|size| size.0),
    })
    .await
    .map_err(|cause| raft_error(&cause))?;
    memory.probes.lock().listening_since = monotonic();
    let master = Arc::new(Master {
        id: config.master_id(),
        keys,
        incarnation,
        config: config.clone(),
        disk_encryption,
        in_effect: Mutex::new((0, Arc::new(config.clone()))),
        tls,
        raft,
        fleet,
        memory,
        stopping: CancellationToken::new(),
        requests: TaskTracker::new(),
        connections: TaskTracker::new(),
    });
    // Before the first connection is accepted. A master whose rows cannot be read answers nothing anyway.
    if let Err(error) = master.refresh_revoked().await {
        tracing::warn!(%error, "cannot read the revoked keys");
    }
    master.load_tls_mode().await;
    let (background, tasks) = (CancellationToken::new(), TaskTracker::new());
    let watched = Arc::clone(&master);
    // These wait for events, and have no rounds.
    let listeners: [BoxFuture<'static, ()>; _] = [
        Box::pin(overview::serve_followers(Arc::clone(&master))),
        Box::pin(count_leader_changes(Arc::clone(&master))),
        Box::pin(super::paths::watch::monitor_paths(Arc::clone(&master))),
        Box::pin(tls::store_changes(Arc::clone(&master))),
        Box::pin(async move { watched.raft.watch_fitness(|| watched.nearly_full_voters()).await }),
    ];
    for task in workers::of_every_master(&master).into_iter().chain(listeners) {
        tasks.spawn(background.clone().run_until_cancelled_owned(task));
    }
    let connections = ConnectionLimiter::new(seats);
    http.show(MasterSource {
        master: Arc::clone(&master),
        connections: connections.clone(),
    });
    tasks.spawn(listen::accept_all(Arc::clone(&master), client_listener, connections));
    Ok(Running {
        master,
        background,
        tasks,
        http,
    })
}

/// Reads the root keys that `config` names, and what the master's directory says about their retirement.
///
/// # Errors
/// If a root key cannot be read or is not valid.
pub fn open_keyring(config: &Config) -> Result<Keyring, WireError> {
    let ring = config.root_keys().and_then(|files| Keyring::open(files, &config.dir));
    ring.map_err(|cause| cause.to_wire(cannot_start(&cause)))
}

/// Binds a listener for an async runtime to `address`, which is the value of the setting `key`.
fn bind(key: &'static str, address: &str) -> Result<TcpListener, WireError> {
    let bound = TcpListener::bind(address).and_then(|listener| {
        listener.set_nonblocking(true)?;
        Ok(listener)
    });
    bound.map_err(|cause| {
        let message = cannot_start(format!("cannot listen on {address} ({key}): {cause}"));
        match cause.kind() {
            std::io::ErrorKind::AddrInUse => WireError::new(ErrorCode::Busy, message)
                .why("another process is listening on that address")
                .help("stop that process, or configure another port for this master"),
            _ => WireError::new(ErrorCode::Unreachable, message)
                .help("configure an address that belongs to this machine"),
        }
    })
}

/// Returns what this master reports to the others about its configuration.
fn profile(config: &Config, disk_encryption: DiskEncryption) -> Profile {
    let own = |address: &str, is_advertised| {
        let address = address.to_owned();
        Some(OwnAddress { address, is_advertised })
    };
    let mut settings = crate::settings::stated(config);
    settings.insert(encryption::PROFILE_KEY.to_owned(), disk_encryption.name().to_owned());
    Profile {
        raft: own(config.raft_address(), config.raft_advertise.is_some()),
        client: own(config.client_address(), config.client_advertise.is_some()),
        settings,
    }
}

/// Returns the settings of Raft and the store.
fn tuning(config: &Config) -> Tuning {
    let bytes = |size: gabion_protocol::config::Size| usize::try_from(size.0).unwrap_or(usize::MAX);
    Tuning {
        snapshot_every: config.raft.snapshot_every,
        keep_entries: config.raft.keep_log,
        keep_bytes: config.raft.keep_bytes(),
        // A larger batch would keep the entries of several snapshots, whatever `raft.keep_log` says.
        purge_batch: Tuning::default().purge_batch.min(config.raft.snapshot_every),
        timings: Timings::new(config.raft.heartbeat.0),
        lease_reads: config.raft.lease_reads,
        memory: MemoryLimits {
            block_cache_bytes: bytes(config.memory.cache_first()),
            block_cache_bytes_max: bytes(config.memory.cache_max(machine::memory_bytes())),
            write_buffer_bytes: bytes(config.memory.write_buffer),
            write_buffers_bytes: bytes(config.memory.write_buffers),
        },
        ..Tuning::default()
    }
}

impl Running {
    /// Returns the handle of Raft on this master.
    #[must_use]
    pub fn raft(&self) -> &RaftHandle {
        &self.master.raft
    }

    /// Waits until Raft has failed, and returns the error for the operator. The process must then end.
    pub async fn failed(&self) -> WireError {
        let failure = self.master.raft.failed().await;
        let error = |code| WireError::new(code, format!("master {} cannot continue: {failure}", self.master.id));
        match &failure {
            _ if is_full(&failure) => {
                let dir = self.master.config.dir.display();
                error(ErrorCode::NoSpace).help(format!(
                    "free up space on the disk that holds {dir}, then restart this master"
                ))
            }
            Failure::Damaged(_) => error(ErrorCode::Corrupt).help(REPLACE_MASTER_HELP),
            Failure::Replaced { .. } => error(ErrorCode::StaleDirectory).help(gabion_raft::REPLACED_HELP),
            Failure::Newer(_) => error(ErrorCode::WrongVersion).help(NEWER_HELP),
            Failure::Other(_) => {
                let help = format!("if the disk is healthy, restart this master; otherwise {REPLACE_MASTER_HELP}");
                error(ErrorCode::Internal).help(help)
            }
        }
    }

    /// Stops the master gracefully: another master becomes the leader first, requests under way end, and everything is made
    /// durable.
    pub async fn stop(self) {
        self.master.raft.step_down().await;
        self.background.cancel();
        self.master.stopping.cancel();
        self.tasks.close();
        self.master.requests.close();
        self.master.connections.close();
        let ended = async {
            self.tasks.wait().await;
            self.master.requests.wait().await;
            self.master.connections.wait().await;
        };
        if tokio::time::timeout(self.master.config.timing.stop.0, ended)
            .await
            .is_err()
        {
            tracing::warn!("some requests did not finish before the shutdown timeout");
        }
        self.http.close().await;
        self.master.raft.shutdown().await;
    }

    /// Stops the master at once, as a crash would. For tests.
    pub async fn abort(self) {
        self.background.cancel();
        self.master.stopping.cancel();
        self.http.close().await;
        self.master.raft.abort().await;
    }
}
