//! The tasks that talk to the masters: one per master for the heartbeats, and one that executes drop orders.
//!
//! Invariant: there is a task for every address of the configuration, and for every other one that the masters have named. The
//! list of a leader replaces the former one; that of a follower, which may be outdated, only adds to it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use gabion_protocol::limits::BATCH_ROWS_MAX;
use gabion_protocol::messages::master::{
    Call, ChunkserverCall, CompactOrder, Heartbeat, Order, OrderResult, Registration, Response,
};
use gabion_protocol::net::Connection;
use gabion_protocol::paths::Reach;
use gabion_protocol::{Action, ChunkId, Epoch, ErrorCode, ReplicaNumber, ServerId, Timeline, WireError};
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, sleep_until};
use tokio_util::sync::CancellationToken;

use super::handle::{ANSWER, Masters, ask, unexpected};
use crate::repair::RepairOrder;
use crate::storage::DiskError;
use crate::throttle::{Priority, Throttle};

/// Time between two heartbeats to the leader: a server that is gone is noticed within a few of them.
const LEADER_INTERVAL: Duration = Duration::from_millis(500);
/// Shortest time between a heartbeat to the leader and one that is sent early, because the leader waits for reports.
const INTERVAL_MIN: Duration = Duration::from_millis(50);
/// Time between two attempts to reach a master or to register.
const RETRY_DELAY: Duration = Duration::from_millis(300);
/// Time after the first attempt to register; it doubles up to [`RETRY_DELAY`]. So a server that starts together with the masters
/// registers as soon as they are up.
const AGAIN_FIRST: Duration = Duration::from_millis(30);
/// Most replicas dropped at one time: they share syncs, and a client's request waits for no more than these.
const DROPS_AT_A_TIME: usize = 64;
/// Time between two log lines about refusals for the same reason.
const REFUSED_AGAIN: Duration = Duration::from_secs(600);
/// More starts than a copy of this server can have counted while it ran in its place.
const STARTS_OF_A_COPY_MAX: u64 = 1 << 20;
/// Seconds without a leader's reply to a heartbeat after which a warning is logged. Elections and normal starts take less.
const OUTAGE_SECONDS: u64 = 15;

type Orders = Vec<(ChunkId, ReplicaNumber)>;

impl Masters {
    /// Registers this server and sends heartbeats until `stop`. Replicas are dropped as fast as `dropping` allows.
    ///
    /// # Errors
    /// The masters' refusal of this server, if it is final: for example because its key is wrong, or because they know another
    /// incarnation of its directory under its number.
    pub(crate) async fn run(&self, stop: CancellationToken, dropping: Throttle) -> Result<(), WireError> {
        let (orders, waiting) = mpsc::channel(1);
        let talk = async {
            let mut tasks = JoinSet::new();
            tasks.spawn(run_drop_orders(self.clone(), dropping, waiting));
            tasks.spawn(self.clone().run_rechecks());
            tasks.spawn(self.clone().restore_lost_records());
            tasks.spawn(self.clone().store_tls_changes());
            tasks.spawn(log_outages(self.clone()));
            let mut was_displaced = false;
            loop {
                let server = self.register().await?;
                // The masters remember the copy's starts, and would take this directory for an outdated one at its next start.
                if std::mem::replace(&mut was_displaced, true) {
                    self.0.store.skip_starts(STARTS_OF_A_COPY_MAX).await?;
                }
                let mut heartbeats = JoinSet::new();
                tokio::select! {
                    biased;
                    () = self.0.displaced.notified() => {}
                    () = self.heartbeat_all_masters(server, &orders, &mut heartbeats) => {}
                }
                // The masters judge by open connections which of two copies still runs as this server.
                heartbeats.shutdown().await;
                let connections = std::mem::take(&mut *self.0.connections.lock());
                connections.values().for_each(Connection::close);
                sleep(RETRY_DELAY).await;
            }
        };
        stop.run_until_cancelled(talk).await.unwrap_or(Ok(()))
    }

    /// Runs one task for each known master. It never returns.
    async fn heartbeat_all_masters(&self, server: ServerId, orders: &mpsc::Sender<Orders>, tasks: &mut JoinSet<()>) {
        let configured: BTreeSet<String> = self.0.options.addresses.iter().cloned().collect();
        let mut running = BTreeMap::<String, AbortHandle>::new();
        let mut discovered = self.0.discovered_masters.subscribe();
        loop {
            let wanted: BTreeSet<String> = &configured | &*discovered.borrow_and_update();
            running.retain(|address, task| {
                let stays = wanted.contains(address);
                if !stays {
                    tracing::info!(
                        %address,
                        "stopping heartbeats to an address that is no longer in the list of masters"
                    );
                    task.abort();
                    self.0.connections.lock().remove(address);
                }
                stays
            });
            for address in wanted {
                running.entry(address).or_insert_with_key(|address| {
                    tasks.spawn(heartbeat_loop(self.clone(), server, address.clone(), orders.clone()))
                });
            }
            // The sender lives in self, so waiting cannot fail.
            let _ = discovered.changed().await;
        }
    }

    /// Updates the list of masters with the one that a master has sent; `leads` says whether it is the leader.
    fn update_masters(&self, masters: Vec<String>, leads: bool) {
        self.0.discovered_masters.send_if_modified(|known| {
            let mut now: BTreeSet<_> = masters.into_iter().collect();
            if !leads {
                now.extend(known.iter().cloned());
            }
            let news = now != *known;
            *known = now;
            news
        });
    }

    /// Asks the masters in turn, following redirects, until one has registered this server, and returns its number.
    ///
    /// # Errors
    /// The refusal of a master, if it is final.
    async fn register(&self) -> Result<ServerId, WireError> {
        let mut addresses = self.0.options.addresses.clone();
        // A server that registers again may have outlived all masters of its configuration.
        addresses.extend(self.0.discovered_masters.borrow().iter().cloned());
        let configured = addresses.len();
        let mut next = 0;
        let mut pause = AGAIN_FIRST;
        let mut redirected = false;
        let mut follower: Option<String> = None;
        loop {
            let address = addresses[next % addresses.len()].clone();
            let connection = self.connect_once(&address, follower.take().as_deref()).await;
            match async { self.register_on(&connection?).await }.await {
                Ok(server) => {
                    self.0.store.set_server(server).await?;
                    self.0.server.send_replace(Some(server));
                    tracing::info!(%server, "registered");
                    return Ok(server);
                }
                Err(error) if error.action == Action::GiveUp => return Err(error),
                Err(error) => {
                    if matches!(error.code, ErrorCode::Conflict | ErrorCode::WrongKey) {
                        self.record_refusal(&address, &error);
                    } else {
                        tracing::debug!(%address, %error, "registration failed; retrying");
                    }
                    addresses.truncate(configured);
                    next = (next + 1) % configured;
                    if let Some(leader) = error.leader {
                        follower = Some(address);
                        next = addresses.iter().position(|known| *known == leader).unwrap_or_else(|| {
                            addresses.push(leader);
                            configured
                        });
                        // A redirect is followed without a pause, unless masters name each other.
                        redirected = !redirected;
                        if redirected {
                            continue;
                        }
                    }
                    redirected = false;
                    sleep(pause).await;
                    pause = (pause * 2).min(RETRY_DELAY);
                }
            }
        }
    }

    /// Registers this server with the master on `connection`, and returns its number.
    pub(super) async fn register_on(&self, connection: &Connection) -> Result<ServerId, WireError> {
        let identity = self.0.store.identity();
        let registration = Call::Chunkserver(ChunkserverCall::Register(Registration {
            server: identity.server,
            incarnation: identity.incarnation,
            boot: identity.boot,
            address: self.0.options.advertise.clone(),
            rack: self.0.options.rack.clone(),
        }));
        match ask(connection, &registration, ANSWER * 2).await? {
            Response::Registered { server } => Ok(server),
            _ => Err(unexpected(connection)),
        }
    }

    /// Sends one heartbeat and handles the reply. Returns whether the master leads.
    async fn send_heartbeat(
        &self,
        connection: &Connection,
        server: ServerId,
        orders: &mpsc::Sender<Orders>,
    ) -> Result<bool, WireError> {
        let inner = &self.0;
        let dropped = inner.dropped.list();
        let replicated = inner.repairs.queue.lock().reports();
        let intact = inner.intact.list();
        let as_dropped = |&(chunk, replica)| OrderResult::Dropped { chunk, replica };
        let as_intact = |&(chunk, replica)| OrderResult::Intact { chunk, replica };
        let mut done: Vec<_> = dropped.iter().map(as_dropped).collect();
        done.extend_from_slice(&replicated);
        done.extend(intact.iter().map(as_intact));
        let damaged = inner.store.damage();
        let mut load = inner.store.load();
        load.streams = inner.counters.streams.load(Ordering::Relaxed);
        let request = Call::Chunkserver(ChunkserverCall::Beat(Heartbeat {
            server,
            incarnation: inner.store.identity().incarnation,
            epoch: *inner.epoch.lock(),
            load,
            done,
            damaged: damaged.clone(),
        }));
        let Response::HeartbeatReply {
            epoch,
            now,
            orders: ordered,
            masters,
        } = ask(connection, &request, ANSWER).await?
        else {
            return Err(unexpected(connection));
        };
        // Before the clock is set, because this server admits peers from then on.
        self.note_invalid_keys(epoch, &ordered);
        let Some(epoch) = epoch else {
            inner.clock.update(now, false);
            self.update_masters(masters, false);
            return Ok(false);
        };
        self.check_timeline(epoch, connection).await?;
        inner.refusal.lock().take();
        // The reply of a deposed leader does not set the clock back.
        if epoch >= *inner.epoch.lock() {
            inner.clock.update(now, true);
            *inner.leading.lock() = Some(connection.peer().address.clone());
            let seconds = gabion_protocol::process::wall_ms() as u64 / 1000;
            inner.counters.heartbeat_seconds.store(seconds, Ordering::Relaxed);
        }
        if self.accept(epoch).await? {
            self.update_masters(masters, true);
            inner.dropped.remove(&dropped);
            inner.intact.remove(&intact);
            inner.store.damage_taken(&damaged);
            inner.repairs.queue.lock().confirmed(&replicated);
            self.take_orders(ordered, orders);
        }
        Ok(true)
    }

    /// Records which root keys and timelines are no longer valid. Neither is ever undone, so any master's report counts.
    fn note_invalid_keys(&self, leader: Option<Epoch>, orders: &[Order]) {
        for order in orders {
            match *order {
                Order::RetireRoots { oldest } => {
                    self.0.oldest_root.send_if_modified(|known| {
                        let is_news = oldest > *known;
                        *known = oldest.max(*known);
                        is_news
                    });
                }
                Order::TokenTimeline(timeline) => self.advance_token_key(timeline, timeline),
                _ => {}
            }
        }
        // If the leader has not named its timeline above, it was restored below feature level 4 and signs as in the first one.
        if let Some(leader) = leader {
            self.advance_token_key(leader.timeline(), Timeline::FIRST);
        }
    }

    /// Passes the orders of a reply on to those that execute them; drop orders go to `dropping`.
    fn take_orders(&self, orders: Vec<Order>, dropping: &mpsc::Sender<Orders>) {
        let (mut drops, mut verifications, mut repairs) = (Vec::new(), Vec::new(), Vec::new());
        let mut disk_balance = None;
        for order in orders {
            match order {
                Order::BalanceDisks { threshold_ppm } => disk_balance = Some((threshold_ppm, Instant::now())),
                Order::Drop { chunk, replica } if drops.len() < BATCH_ROWS_MAX => drops.push((chunk, replica)),
                Order::Drop { .. } | Order::RetireRoots { .. } | Order::TokenTimeline(_) => {}
                Order::Replicate(order) => repairs.push(RepairOrder::Replicate(order)),
                Order::Compact(order) => repairs.push(RepairOrder::Compact(order)),
                Order::CompactWithHint(order, hint) => {
                    repairs.push(RepairOrder::Compact(CompactOrder { hint, ..order }))
                }
                Order::Verify { chunk, replica } => verifications.push((chunk, replica)),
                Order::Encode(order) => repairs.push(RepairOrder::Encode(order)),
                Order::CheckStripe(stripe) => repairs.push(RepairOrder::Check(stripe)),
            }
        }
        *self.0.disk_balance.lock() = disk_balance;
        if self.0.repairs.queue.lock().replace_orders(repairs) {
            self.0.repairs.changed.notify_one();
        }
        if self.0.rechecks.add(&verifications) {
            self.0.recheck_ordered.notify_one();
        }
        if !drops.is_empty() {
            // While a batch is in progress the next one is ignored: the master repeats it.
            let _ = dropping.try_send(drops);
        }
    }

    /// Records that the master at `address` refuses this server's registration or heartbeats.
    fn record_refusal(&self, address: &str, error: &WireError) {
        *self.0.refusal.lock() = Some(error.message.clone());
        self.log_refusal(address, error);
    }

    /// Logs each reason for a refusal once for all masters, and again after [`REFUSED_AGAIN`].
    fn log_refusal(&self, address: &str, error: &WireError) {
        let mut refusals = self.0.refusals.lock();
        refusals.retain(|_, logged| logged.elapsed() < REFUSED_AGAIN);
        if refusals.contains_key(&error.message) {
            return;
        }
        refusals.insert(error.message.clone(), Instant::now());
        let help = error.help.as_deref().unwrap_or("see the masters' logs");
        tracing::warn!(%address, %error, help, "the masters rejected this chunkserver");
    }

    /// Returns whether orders of `epoch` are to be followed, which means that no higher one is known. A new highest epoch is
    /// first made durable, unless the disks are full.
    ///
    /// # Errors
    /// The error of the store if it could not be stored for another reason.
    pub(super) async fn accept(&self, epoch: Epoch) -> Result<bool, WireError> {
        // One at a time: a lower epoch must not become durable after a higher one.
        let _turn = self.0.accepting.lock().await;
        let highest = *self.0.epoch.lock();
        if epoch < highest {
            self.0.refused.fetch_add(1, Ordering::Relaxed);
            tracing::warn!(%epoch, %highest, "ignoring instructions from a stale leader");
            return Ok(false);
        }
        if epoch > highest {
            match self.0.store.set_epoch(epoch).await {
                // The orders of this epoch may be what frees space.
                Ok(()) | Err(DiskError::Full { .. }) => *self.0.epoch.lock() = epoch,
                // Without a disk in service there is nothing to drop, and no place that remembers the epoch.
                Err(DiskError::NoDisk) => return Ok(false),
                Err(error) => return Err(error.into()),
            }
        }
        Ok(true)
    }
}

/// Logs once when no leader has answered a heartbeat for [`OUTAGE_SECONDS`], and once when one answers again. It never returns.
async fn log_outages(masters: Masters) {
    let mut last = 0;
    // Rounds are counted instead of time, so that a pause of this process is not taken for an outage.
    let mut seconds: u64 = 0;
    loop {
        sleep(Duration::from_secs(1)).await;
        let answered = masters.0.counters.heartbeat_seconds.load(Ordering::Relaxed);
        if answered == last {
            seconds += 1;
            if seconds == OUTAGE_SECONDS {
                tracing::warn!(
                    seconds,
                    help = "check that a majority of the masters is running and reachable from this machine",
                    "no leader is answering this chunkserver's heartbeats"
                );
            }
        } else {
            if seconds >= OUTAGE_SECONDS {
                tracing::info!(seconds, "a leader is answering this chunkserver's heartbeats again");
            }
            last = answered;
            seconds = 0;
        }
    }
}

/// Keeps a connection to the master at `address`, and sends heartbeats and reports on it. It never returns.
async fn heartbeat_loop(masters: Masters, server: ServerId, address: String, orders: mpsc::Sender<Orders>) {
    let reach = Arc::new(Mutex::new(Reach::for_heartbeats()));
    loop {
        match masters.connect(server, &address, &reach).await {
            Ok(connection) => {
                let is_relayed = connection.peer().relay.is_some();
                masters.0.connections.lock().insert(address.clone(), connection.clone());
                masters.report_highest_ids(server, &connection).await;
                let led = Notify::new();
                let error = tokio::select! {
                    // Other requests use the old connection until the new one takes its place.
                    () = retired_while_open(&connection) => continue,
                    () = masters.wait_for_direct_path(&address), if is_relayed => continue,
                    error = send_heartbeats(&masters, server, &connection, &orders, &led) => error,
                    () = masters.send_reports(server, &connection, &led) => return,
                };
                masters.0.connections.lock().remove(&address);
                if connection.is_broken() {
                    tracing::debug!(%address, %error, "the network has broken the connection to a master");
                    continue;
                }
                // Masters that were restored do not know a server that joined after their backup.
                let error = match error.code {
                    ErrorCode::NotFound => masters.register_on(&connection).await.err().unwrap_or(error),
                    _ => error,
                };
                masters.check_displaced(&error);
                if error.action == Action::GiveUp {
                    masters.record_refusal(&address, &error);
                } else {
                    tracing::debug!(%address, %error, "heartbeat to master failed");
                }
            }
            Err(error) => {
                masters.0.connections.lock().remove(&address);
                // The server stays ready, because during a rotation only this master may lack its root key.
                if matches!(error.code, ErrorCode::WrongKey | ErrorCode::WrongCluster) {
                    masters.log_refusal(&address, &error);
                } else {
                    tracing::debug!(%address, %error, "cannot connect to master");
                }
            }
        }
        sleep(RETRY_DELAY).await;
    }
}

/// Waits until `connection` is retired. If it is closed instead, the next heartbeat reports that.
async fn retired_while_open(connection: &Connection) {
    connection.retired().await;
    if connection.is_closed() {
        std::future::pending().await
    }
}

/// Sends heartbeats until one fails, and returns the error. Signals `led` after each that a leader has answered.
async fn send_heartbeats(
    masters: &Masters,
    server: ServerId,
    connection: &Connection,
    orders: &mpsc::Sender<Orders>,
    led: &Notify,
) -> WireError {
    // Any master may be the leader until it has answered. The first heartbeat must not wait, because a server that has just
    // started refuses requests until a reply has set its clock.
    let mut leads = true;
    let mut ticks = interval(LEADER_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut skipped = false;
    let mut sent = Instant::now();
    loop {
        let early = async {
            sleep_until(sent + INTERVAL_MIN).await;
            masters.0.repairs.idle.notified().await;
        };
        tokio::select! {
            _ = ticks.tick() => {
                // A follower gets every second heartbeat, so that it knows this server if it becomes the leader.
                skipped = !leads && !skipped;
                if skipped {
                    continue;
                }
            }
            // New orders come with the replies: a server that has executed all of its orders must not wait for the next
            // heartbeat.
            () = early, if leads => {}
            // The heartbeat fails, and returns the reason.
            () = connection.closed() => {}
        }
        sent = Instant::now();
        match masters.send_heartbeat(connection, server, orders).await {
            Ok(now_leads) => leads = now_leads,
            Err(error) => return error,
        }
        if leads {
            led.notify_one();
        }
    }
}

/// Executes drop orders batch by batch, and each batch in parts, because clients must not wait while a tree of many files is
/// removed.
async fn run_drop_orders(masters: Masters, pace: Throttle, mut orders: mpsc::Receiver<Orders>) {
    while let Some(batch) = orders.recv().await {
        let mut done = Vec::new();
        for some in batch.chunks(DROPS_AT_A_TIME) {
            let turn = pace.turn(Priority::Normal).await;
            done.extend(masters.0.store.drop_replicas(some).await);
            drop(turn);
        }
        masters.0.dropped.add(&done);
    }
}
