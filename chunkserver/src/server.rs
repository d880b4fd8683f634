//! The chunkserver as a whole: opens its disks, registers, listens, and stops cleanly.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use gabion_protocol::buffer::Pool;
use gabion_protocol::hello::{Hello, Target};
use gabion_protocol::keys::{Key, KeyFile, KeyOwner, Role, connection_key, root_retired};
use gabion_protocol::net::{Acceptor, ConnectionLimiter, ConnectionLimits, Dialer, Handshakes, TlsPolicy, next_socket};
use gabion_protocol::{ErrorCode, Incarnation, WireError};
use gabion_status::HttpPort;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::balance;
use crate::config::Config;
use crate::connection::serve;
use crate::http::ChunkserverSource;
use crate::masters::{Masters, MastersOptions};
use crate::pipeline::Pipeline;
use crate::repair::{self, RepairContext};
use crate::scrub::{self, Limits};
use crate::storage::{DISK_TIMEOUT, Store, StoreOptions};
use crate::throttle::Throttle;

/// Most idle bytes kept in aligned buffers for padding and re-reads.
const POOL_BYTES: usize = 8 << 20;
/// Timeout for the writes in progress when the server is stopped.
const STOP: Duration = Duration::from_secs(5);

/// A chunkserver that listens and does not serve yet.
#[derive(Debug)]
pub struct Server {
    listener: TcpListener,
    http: HttpPort,
    pipeline: Pipeline,
    acceptor: Acceptor,
    connection_limits: ConnectionLimits,
    scrub: Limits,
}

impl Server {
    /// Opens the disks and binds the address of `config`. No master or client is contacted yet.
    ///
    /// # Errors
    /// [`WireError`] with a hint of what to do, for example if the port is taken, or a directory is in use or belongs to another
    /// cluster.
    // Boxed, as is `run`, so that all that a chunkserver does is compiled with this crate: an `async fn` is compiled once
    // more with each program that awaits it.
    pub fn open(config: &Config, key: KeyFile) -> BoxFuture<'_, Result<Self, WireError>> {
        Box::pin(Self::open_here(config, key))
    }

    async fn open_here(config: &Config, key: KeyFile) -> Result<Self, WireError> {
        let listener = TcpListener::bind(&config.listen).await.map_err(|error| {
            // The process that uses the port may be about to end.
            WireError::new(ErrorCode::Busy, format!("cannot listen on {}: {error}", config.listen))
                .help("stop the process that is using the port, or change the `listen` setting")
        })?;
        gabion_protocol::net::lengthen_queue(&listener);
        let http = HttpPort::open(&config.http_settings()).await?;
        let options = StoreOptions {
            dirs: config.dirs.clone(),
            classes: config.classes(),
            cluster: key.cluster,
            reserve: config.reserve.map(|size| size.0),
            direct_io: config.direct_io,
            allow_shared_disks: config.allow_shared_disks,
            pool: Pool::new(POOL_BYTES),
            patience: DISK_TIMEOUT,
        };
        let opened = tokio::task::spawn_blocking(move || Store::open(&options)).await;
        let opened =
            opened.map_err(|error| WireError::new(ErrorCode::Internal, format!("cannot open the disks: {error}")))?;
        let (store, recovered) = opened?;
        for found in &recovered {
            let damaged = found.damaged.len();
            tracing::info!(
                chunks = found.chunks,
                open = found.open,
                orphans = found.orphans,
                damaged,
                "disk opened"
            );
        }
        let boot = store.identity().boot;
        let incarnation = Incarnation::random();
        let tls = TlsPolicy::starting_with(store.tls_setting().await);
        // The masters must know which root key the key is from. Peers ask for this server by its name alone.
        let identity = match key.holder {
            KeyOwner::One(identity) => identity,
            KeyOwner::Root => config.identity(),
        };
        let dialer = Dialer {
            cluster: key.cluster,
            identity,
            boot,
            incarnation,
            key: key.key.clone(),
            ticket: None,
            target: Target {
                role: Role::Master,
                id: None,
            },
            tls: tls.clone(),
        };
        let options = MastersOptions {
            addresses: config.masters.clone(),
            dialer,
            advertise: config.address().to_owned(),
            rack: config.rack.clone(),
            disk_encryption: store.disk_encryption(config.assume_encrypted),
        };
        let masters = Masters::new(options, store.clone()).await?;
        let admitting = masters.clone();
        let acceptor = Acceptor {
            cluster: key.cluster,
            identity: config.identity(),
            boot,
            incarnation,
            admit: Arc::new(move |hello: &Hello| admit(&admitting, hello)),
            check: None,
            tls,
        };
        let pipeline = Pipeline::new(store, masters, config.write_memory().0);
        Ok(Self {
            listener,
            http,
            pipeline,
            acceptor,
            connection_limits: ConnectionLimits::with_clients(config.client_connections),
            scrub: Limits {
                period_ms: config.scrub_period.millis(),
                rate_max: config.scrub_rate.0,
            },
        })
    }

    /// Returns the address that the server listens on.
    ///
    /// # Errors
    /// The error of the operating system.
    pub fn address(&self) -> std::io::Result<std::net::SocketAddr> {
        self.listener.local_addr()
    }

    /// Returns the server's connection to the masters.
    #[must_use]
    pub fn masters(&self) -> Masters {
        self.pipeline.masters.clone()
    }

    /// Returns the store with the server's disks.
    #[must_use]
    pub fn store(&self) -> Store {
        self.pipeline.store.clone()
    }

    /// Serves until `stop` is cancelled, lets writes in progress end, and closes the disks.
    ///
    /// # Errors
    /// The masters' refusal of this server, if it is final.
    pub fn run(self, stop: CancellationToken) -> BoxFuture<'static, Result<(), WireError>> {
        Box::pin(self.serve(stop))
    }

    async fn serve(self, stop: CancellationToken) -> Result<(), WireError> {
        let (store, masters) = (self.store(), self.masters());
        let throttle = || Throttle::new(&self.pipeline.clients, Duration::ZERO);
        let tasks = TaskTracker::new();
        // Heartbeats continue while the last writes finish, so that the masters do not take this server for a dead one too early.
        let finished = CancellationToken::new();
        let (talking, dropping, stopping, silence) = (masters.clone(), throttle(), stop.clone(), finished.clone());
        let talk = tokio::spawn(async move { talking.run(silence, dropping).await.inspect_err(|_| stopping.cancel()) });
        let (background, watched) = (TaskTracker::new(), store.clone());
        let watching = async move { watched.watch().await };
        background.spawn(finished.clone().run_until_cancelled_owned(watching));
        let (peers, stripes) = (self.pipeline.peers.clone(), self.pipeline.stripes.clone());
        background.spawn(stop.clone().run_until_cancelled_owned(peers.clone().close_idle()));
        let writing = throttle().with_disks(store.disks().iter().map(|disk| disk.scheduler.is_hard_disk()));
        let balancing = balance::run(store.clone(), masters.clone(), writing.clone());
        background.spawn(stop.clone().run_until_cancelled_owned(balancing));
        let context = RepairContext::new(store.clone(), masters.clone(), peers, stripes, writing);
        let repairing = repair::run(masters.repair_orders(), context);
        background.spawn(stop.clone().run_until_cancelled_owned(repairing));
        background.spawn(stop.clone().run_until_cancelled_owned(masters.clone().watch_paths()));
        background.spawn(stop.clone().run_until_cancelled_owned(masters.clone().report_classes()));
        background.spawn(scrub::run(store.clone(), masters.clone(), self.scrub, stop.clone()));
        self.listen(&stop, &finished, &tasks).await;
        tasks.close();
        if tokio::time::timeout(STOP, tasks.wait()).await.is_err() {
            tracing::warn!("shutting down with writes still in progress; their chunks will be left unsealed");
        }
        finished.cancel();
        let talked = talk.await.unwrap_or(Ok(()));
        // The background work must end before the disks are closed. Unfinished replicas are ordered again after the next start.
        background.close();
        background.wait().await;
        self.http.close().await;
        drop(self.pipeline);
        store.close().await;
        talked
    }

    /// Accepts connections until `stop`, and serves each in a task that ends with `connections`.
    async fn listen(&self, stop: &CancellationToken, connections: &CancellationToken, tasks: &TaskTracker) {
        let seats = ConnectionLimiter::new(self.connection_limits);
        self.http.show(ChunkserverSource {
            pipeline: self.pipeline.clone(),
            connections: seats.clone(),
            stop: stop.clone(),
        });
        let mut handshakes = Handshakes::default();
        while let Some((socket, _)) = stop.run_until_cancelled(next_socket(&self.listener)).await {
            // This comes before the handshake, during which the peer's ticket may become invalid.
            let restored = self.pipeline.masters.next_restore();
            let accepting = handshakes.accept(socket, &self.acceptor, &seats);
            let (pipeline, stop, tasks) = (self.pipeline.clone(), stop.clone(), tasks.clone());
            let handle = async move {
                match accepting.await {
                    Ok((connection, incoming, _permit)) => {
                        serve(pipeline, connection, incoming, restored, stop, tasks).await
                    }
                    Err(error) => tracing::debug!(%error, "rejected incoming connection"),
                }
            };
            // Only the requests are tracked, because a connection stays open for as long as its peer wants.
            tokio::spawn(connections.clone().run_until_cancelled_owned(handle));
        }
    }
}

/// Admits a peer and returns the key of its connection. Clients, operators and chunkservers need a ticket that a master made for
/// this server.
///
/// # Errors
/// [`ErrorCode::WrongRole`] for a master; [`ErrorCode::BadToken`] if the ticket is missing, expired, or for another server or
/// bearer; [`ErrorCode::Busy`] before the masters have confirmed this server; [`ErrorCode::WrongKey`] if the peer's root key is
/// retired.
fn admit(masters: &Masters, hello: &Hello) -> Result<Key, WireError> {
    let who = &hello.from.identity;
    if who.role == Role::Master {
        return Err(WireError::new(
            ErrorCode::WrongRole,
            "a master key cannot be used to access data on a chunkserver",
        ));
    }
    let (server, now) = masters.standing()?;
    if masters.is_retired(who) {
        return Err(root_retired(who));
    }
    let refuse = |why: &str| {
        Err(
            WireError::new(ErrorCode::BadToken, format!("access denied for {who}: {why}"))
                .help("request a new access ticket from a master"),
        )
    };
    let Some(ticket) = &hello.ticket else {
        return refuse("it did not present an access ticket");
    };
    if ticket.bearer != *who || ticket.server != server {
        return refuse("its access ticket was issued to a different peer or for a different chunkserver");
    }
    if ticket.expires <= now {
        return refuse("its access ticket has expired");
    }
    Ok(connection_key(&masters.token_key(), ticket))
}
