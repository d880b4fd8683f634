//! Chunkservers: their registration, their heartbeats, and the orders that they get with the answers.
//!
//! A chunkserver speaks for itself only: its name is the identity that it has proven. Every master records heartbeats. Only an
//! established leader gives orders, and only such as the log holds, read after a read barrier. What a server reports as done
//! is logged before the heartbeat is answered: once an answer names an epoch, the server may forget what it has reported.
//! Orders to re-read a replica change nothing and need no barrier (`suspect_replicas`).
//!
//! A slow master must not make its chunkservers look dead. So a heartbeat is checked and recorded from memory, and the time that
//! the server then waits for its answer does not count as silence. The leader of a large cluster also answers before the server
//! gives up, if necessary without orders: a thousand servers that connect again would slow it down further.
//!
//! A chunkserver whose program is too old for the cluster's feature level is refused. It could not decode an answer with an
//! order of that level, and it would count as a healthy server that never follows its orders.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use gabion_protocol::error::{Action, ErrorCode, WireError};
use gabion_protocol::hello::PeerInfo;
use gabion_protocol::ids::{Epoch, Incarnation, ServerId};
use gabion_protocol::keys::{FIRST_ROOT, Identity};
use gabion_protocol::limits::{BATCH_ROWS_MAX, MESSAGE_BYTES_MAX};
use gabion_protocol::messages::encode;
use gabion_protocol::messages::master::{Heartbeat, Order, Registration, Response};
use gabion_protocol::process::monotonic;
use tokio::time::{Instant, timeout_at};

use super::admission::subject;
use super::memory::order_watch::{OrderKind, has_orders};
use super::memory::suspect_replicas::ORDERS_MAX;
use crate::heartbeat_rows::HeartbeatRows;
use crate::server::access::OrderAccess;
use crate::server::shared::{Master, read_view};
use crate::server::workers::compaction::orders::compact_orders;
use crate::server::workers::encoder::orders::stripe_orders;
use crate::server::workers::repair::orders::replicate_orders;
use crate::server::workers::{builds, repair};
use gabion_plan::hold_back::SMALL_FLEET_MAX;
use gabion_plan::paths::Host;
use gabion_plan::search::REPLICATIONS_MAX;
use gabion_state::key::{Condition, Server};
use gabion_state::reply::{Outcome, Refusal};
use gabion_state::{Command, conditions, read, roots};

/// Most replicas that one answer orders a chunkserver to remove.
const DROPS_MAX: usize = BATCH_ROWS_MAX - ORDERS_MAX;
/// The space for orders in one answer. The rest is for orders to re-read replicas, and for the masters' addresses.
const ORDER_BYTES_MAX: usize = MESSAGE_BYTES_MAX / 8 * 7;
/// From this number of chunkservers on, followers keep replica digests too. That costs them a little on every write, but a new
/// leader of a large cluster would scan its rows for minutes before it noticed a missing replica.
pub(in crate::server) const FOLLOWERS_PREPARE_FROM: usize = 32;
/// How often a chunkserver that waits for an answer is recorded as alive.
const STILL_WAITING: Duration = Duration::from_millis(250);
/// A living chunkserver waits no longer than this for an answer, and then connects again.
const WAITING_MAX: Duration = Duration::from_secs(2);
/// After this time, the leader of a large cluster confirms a heartbeat's results without sending orders. The chunkserver then
/// forgets the orders that it has not begun, and gets them again with the next answer.
const ORDERS_WITHIN: Duration = Duration::from_millis(1250);
/// After this time, that leader answers like a follower. The chunkserver then reports its results again.
const ANSWER_WITHIN: Duration = Duration::from_millis(1500);

impl Master {
    /// Registers a chunkserver under the name it has proven, and returns its id.
    ///
    /// # Errors
    /// As [`Self::admit_server`]; the refusal if its directory is an older copy, not the registered one, or that of a server that an
    /// operator has removed; or as [`check_program`].
    pub(in crate::server) async fn register(
        &self,
        peer: &PeerInfo,
        mut registration: Registration,
    ) -> Result<Response, WireError> {
        let (name, root) = peer.identity.name_and_root();
        let level_stays = self.memory.levels.rising.read().await;
        check_program(peer, self.cluster_level().await?)?;
        // The root key may have been retired while this request waited for the lock.
        self.keys.ring.check_not_retired(&peer.identity)?;
        let admitted = self.admit_server(peer, &mut registration).await?;
        let (address, incarnation) = (registration.address.clone(), registration.incarnation);
        let (known, boot) = (registration.server, registration.boot);
        let before = self.read_stale(move |view| known.map_or(Ok(None), |id| read::server(view, id)));
        let boot_before = before.await?.map(|row| row.boot);
        let command = Command::RegisterServer {
            name: name.to_owned(),
            root,
            registration,
        };
        let outcome = self.propose(&command).await?;
        let Outcome::Registered { server } = outcome else {
            return Err(unexpected(&command, &outcome));
        };
        tracing::info!(%server, name, root, address, %incarnation, "chunkserver registered");
        self.memory.servers.programs.lock().heard(server, peer);
        drop((level_stays, admitted));
        let subject = subject(name, &address);
        self.processes().registered(peer.incarnation, &subject);
        self.memory.probes.lock().servers.remove(&server);
        if boot_before.is_none() {
            self.fleet.lock().joined(server, monotonic());
        }
        self.fleet.lock().restarted(server, monotonic());
        self.fleet.announce();
        if boot_before != Some(boot) {
            let verb = boot_before.map_or("joined", |_| "restarted");
            let text = format!("{name} {verb} at {address}");
            self.log_note("SERVER_STARTED", &text, None).await;
        }
        Ok(Response::Registered { server })
    }

    /// Records a heartbeat, logs the results that it reports, and returns orders if this master leads.
    ///
    /// # Errors
    /// [`ErrorCode::NotFound`] if the server must register (again); [`ErrorCode::WrongRole`] if `peer` has another name than
    /// the server; [`ErrorCode::StaleDirectory`] if its directory is not the one that is registered; the refusal if an operator
    /// has removed the server; as [`check_program`] and [`Self::check_process`].
    pub(in crate::server) async fn heartbeat(
        &self,
        peer: &PeerInfo,
        heartbeat: Heartbeat,
    ) -> Result<Response, WireError> {
        let (server, incarnation) = (heartbeat.server, heartbeat.incarnation);
        let answering = Box::pin(self.answer_heartbeat(peer, heartbeat));
        self.while_server_waits(server, incarnation, answering).await
    }

    /// Returns the result of `answering`. The chunkserver counts as alive for as long as it would wait for it. If its
    /// connection ends, the request is dropped and its silence begins.
    pub(super) async fn while_server_waits<T>(
        &self,
        server: ServerId,
        incarnation: Incarnation,
        mut answering: impl Future<Output = T> + Unpin,
    ) -> T {
        for _ in 0..WAITING_MAX.as_millis() / STILL_WAITING.as_millis() {
            match tokio::time::timeout(STILL_WAITING, &mut answering).await {
                Ok(answer) => return answer,
                Err(_) => self.fleet.lock().record_waiting(server, incarnation, monotonic()),
            }
        }
        answering.await
    }

    async fn answer_heartbeat(&self, peer: &PeerInfo, heartbeat: Heartbeat) -> Result<Response, WireError> {
        let (identity, server, received) = (&peer.identity, heartbeat.server, Instant::now());
        let servers = self.server_rows().await?;
        let row = servers.get(server);
        let was_removed = match row {
            Some(_) => matches!(servers.conditions.get(&server), Some(Condition::Removing { .. })),
            None => {
                self.read_stale(move |view| conditions::was_removed(view, server))
                    .await?
            }
        };
        if was_removed {
            let cannot = format!(
                "{} (number {server}) cannot join the cluster",
                identity.name_and_root().0
            );
            return Err(Refusal::ServerRemoved { server }.to_wire(&cannot));
        }
        let epoch = self.epoch();
        match row {
            Some(row) => check(identity, row, server, heartbeat.incarnation)?,
            None if epoch.is_some() => return Err(unknown(server)),
            // A follower may lag behind the registration: it neither records the heartbeat nor refuses it.
            None => return self.heartbeat_reply(None, Vec::new()).await,
        }
        self.check_process(peer, server)?;
        // Restored masters may remember a key that the server has replaced since, and would sign its tokens with that key.
        if epoch.is_some() && roots::of_server(&servers.rows, server)? != identity.name_and_root().1 {
            return Err(unknown(server));
        }
        self.memory.servers.programs.lock().heard(server, peer);
        check_program(peer, servers.level)?;
        if let Some(own) = epoch {
            let obeyed = &self.memory.obeyed_terms;
            obeyed.record(server, heartbeat.epoch.term, own.term, monotonic());
        }
        self.processes().heard(peer.incarnation, server, monotonic());
        self.fleet
            .record_heartbeat(server, heartbeat.incarnation, heartbeat.load, monotonic());
        if epoch.is_none() {
            if servers.list.len() >= FOLLOWERS_PREPARE_FROM {
                self.prepare_digests(server);
            }
            return self.heartbeat_reply(None, Vec::new()).await;
        }
        let deadline = |within| (servers.list.len() > SMALL_FLEET_MAX).then(|| received + within);
        let answering = async {
            let has_results = !heartbeat.done.is_empty() || !heartbeat.damaged.is_empty();
            if has_results {
                // The rare steps are boxed, which keeps the future of an ordinary heartbeat small.
                let others = Box::pin(builds::take(self, server, heartbeat.done)).await?;
                Box::pin(repair::results::log(self, server, others, &heartbeat.damaged)).await?;
            }
            let mut orders = self.verify_orders(server).await?;
            if heartbeat.load.disks_ok > 1 {
                orders.extend(self.disk_balance_order(server));
            }
            let others = before(
                deadline(ORDERS_WITHIN).filter(|_| has_results),
                pin!(self.orders(server, peer)),
            )
            .await;
            orders.extend(others.transpose()?.into_iter().flatten());
            self.heartbeat_reply(epoch, orders).await
        };
        if let Some(answer) = before(deadline(ANSWER_WITHIN), pin!(answering)).await {
            return answer;
        }
        // An outdated time is harmless in an answer without an epoch, because a follower may lag too.
        match self.memory.heartbeat_rows.including(0) {
            Some(outdated) => self.reply_as_of(&outdated, None, Vec::new()),
            None => self.heartbeat_reply(None, Vec::new()).await,
        }
    }

    /// Checks that a report comes from the directory that is registered as `server`.
    ///
    /// # Errors
    /// [`ErrorCode::NotFound`] if the server is not registered; or as [`check`].
    pub(in crate::server) async fn check_reporter(
        &self,
        identity: &Identity,
        server: ServerId,
        incarnation: Incarnation,
    ) -> Result<(), WireError> {
        let servers = self.server_rows().await?;
        let row = servers.get(server).ok_or_else(|| unknown(server))?;
        check(identity, row, server, incarnation)
    }

    /// Returns the answer to a heartbeat. `epoch` is `None` if this master does not lead.
    async fn heartbeat_reply(&self, epoch: Option<Epoch>, orders: Vec<Order>) -> Result<Response, WireError> {
        self.reply_as_of(&*self.heartbeat_rows().await?, epoch, orders)
    }

    /// Returns the answer to a heartbeat, with the state time of `rows`.
    fn reply_as_of(
        &self,
        rows: &HeartbeatRows,
        epoch: Option<Epoch>,
        mut orders: Vec<Order>,
    ) -> Result<Response, WireError> {
        let now = read::now(rows)?;
        let oldest = self.keys.ring.oldest();
        orders.extend((oldest > FIRST_ROOT).then_some(Order::RetireRoots { oldest }));
        let timeline = gabion_state::restored::token_timeline(rows)?;
        orders.extend((timeline != gabion_protocol::Timeline::FIRST).then_some(Order::TokenTimeline(timeline)));
        Ok(Response::HeartbeatReply {
            epoch,
            now,
            orders,
            masters: self.members().into_iter().map(|(_, address)| address).collect(),
        })
    }

    /// Returns the kinds of which `server` has orders. This needs no read barrier.
    async fn order_kinds(&self, server: ServerId, are_copies_known: bool) -> Result<Vec<OrderKind>, WireError> {
        let mut kinds = Vec::new();
        for kind in self.memory.servers.orders.pending(server) {
            if kind == OrderKind::Copy && are_copies_known {
                kinds.push(kind);
                continue;
            }
            let idle_at = self.read_stale(move |view| match has_orders(view, server, kind)? {
                true => Ok(None),
                false => view.applied_index().map(Some),
            });
            match idle_at.await? {
                Some(index) => self.memory.servers.orders.found_idle(server, kind, index),
                None => kinds.push(kind),
            }
        }
        Ok(kinds)
    }

    /// Returns the replicas that a chunkserver is to remove and to create. Mostly there are none.
    async fn orders(&self, server: ServerId, peer: &PeerInfo) -> Result<Vec<Order>, WireError> {
        let copies = self.memory.servers.orders.copies_on(server, REPLICATIONS_MAX);
        let kinds = self.order_kinds(server, copies.is_some()).await?;
        let stripes = self.memory.servers.orders.stripes_on(server);
        let in_place = self.memory.repairs.in_place_on(server);
        if kinds.is_empty() && stripes.is_empty() && in_place.is_empty() {
            return Ok(Vec::new());
        }
        let view = Box::pin(self.proven_view()).await?;
        let access = OrderAccess {
            target: server,
            issuer: self.issuer(&peer.identity),
            route: self.memory.paths.route(|| Host::Chunkserver(server)),
        };
        let assigned = Arc::clone(&self.memory.repairs.state.lock().assigned);
        let built = self.memory.compactions.reported();
        let encodings = Arc::clone(&self.memory.encodings);
        let after = self.memory.servers.drops.lock().get(&server).copied();
        let orders = read_view(view, move |view| {
            let drops = match kinds.contains(&OrderKind::Drop) {
                true => read::drop_orders_in_turn(view, server, after, DROPS_MAX)?,
                false => Vec::new(),
            };
            let last = drops.last().copied().filter(|_| drops.len() == DROPS_MAX);
            let drop = |(chunk, replica)| Order::Drop { chunk, replica };
            let mut orders: Vec<Order> = drops.into_iter().map(drop).collect();
            if kinds.contains(&OrderKind::Copy) || !in_place.is_empty() {
                orders.extend(replicate_orders(
                    view,
                    &access,
                    &assigned,
                    copies.as_deref(),
                    &in_place,
                )?);
            }
            if kinds.contains(&OrderKind::Compact) {
                orders.extend(compact_orders(view, &access, &built)?);
            }
            orders.extend(stripe_orders(view, &access, &stripes, &encodings.reports)?);
            Ok((fitting(orders), last, read::level(view)?))
        });
        let (orders, last, level) = orders.await?;
        // The level may have risen since the heartbeat arrived, and these orders may need it.
        check_program(peer, level)?;
        let mut drops = self.memory.servers.drops.lock();
        match last {
            Some(last) => drops.insert(server, last),
            None => drops.remove(&server),
        };
        Ok(orders)
    }
}

/// Returns the result of `work`, or `None` if there is a `deadline` and it passes first.
async fn before<T>(deadline: Option<Instant>, work: impl Future<Output = T> + Unpin) -> Option<T> {
    match deadline {
        Some(deadline) => timeout_at(deadline, work).await.ok(),
        None => Some(work.await),
    }
}

/// Returns the `orders` that fit one answer, and prefers the earlier ones. The others are sent with a later answer. In a large
/// cluster, a single compaction can name hundreds of chunkservers.
pub(in crate::server) fn fitting(mut orders: Vec<Order>) -> Vec<Order> {
    let mut left = ORDER_BYTES_MAX;
    orders.retain(|order| {
        let rest = left.checked_sub(encode(order).len());
        left = rest.unwrap_or(left);
        rest.is_some()
    });
    orders
}

/// Checks that the program of a chunkserver supports `level`, the cluster's feature level.
///
/// # Errors
/// [`ErrorCode::WrongVersion`] if it does not.
fn check_program(peer: &PeerInfo, level: u32) -> Result<(), WireError> {
    if peer.level >= level {
        return Ok(());
    }
    let message = format!(
        "{} cannot join the cluster: the cluster is at feature level {level}, but this chunkserver's release supports \
         only level {}",
        peer.identity, peer.level
    );
    Err(WireError::new(ErrorCode::WrongVersion, message)
        .help("install the newer release on this chunkserver and restart it; its data has not been modified"))
}

/// Checks that a heartbeat or report comes from the directory that is registered as `server`.
///
/// # Errors
/// [`ErrorCode::WrongRole`] if `identity` has another name than the server; [`ErrorCode::StaleDirectory`] if another directory
/// is registered.
fn check(identity: &Identity, row: &Server, server: ServerId, incarnation: Incarnation) -> Result<(), WireError> {
    if row.name != identity.name_and_root().0 {
        let message = format!(
            "{identity} is sending heartbeats as chunkserver number {server}, but that number belongs to {}",
            row.name
        );
        return Err(WireError::new(ErrorCode::WrongRole, message).help("give each chunkserver its own directory"));
    }
    let stale = |why: &str| {
        WireError::new(
            ErrorCode::StaleDirectory,
            format!("{} (number {server}) cannot join the cluster: {why}", row.name),
        )
        .help("start the chunkserver with its most recent directories, or with empty ones")
    };
    if row.retired {
        return Err(stale(
            "it was replaced by a chunkserver with the same name and empty directories",
        ));
    }
    if row.incarnation != incarnation {
        return Err(stale("it was registered with different data directories"));
    }
    Ok(())
}

/// Returns the error that makes an unregistered chunkserver register.
pub(in crate::server) fn unknown(server: ServerId) -> WireError {
    WireError::new(
        ErrorCode::NotFound,
        format!("chunkserver number {server} is not registered"),
    )
    .action(Action::Refresh)
    .help(
        "a running chunkserver registers again automatically; list the registered ones with `gabion admin server list`",
    )
}

/// Returns the error for an outcome that `command` never has.
pub(in crate::server) fn unexpected(command: &Command, outcome: &Outcome) -> WireError {
    let message = format!("{}: unexpected outcome {outcome:?}", command.cannot());
    WireError::new(ErrorCode::Internal, message)
}
