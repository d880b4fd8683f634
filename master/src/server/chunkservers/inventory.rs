//! Inventory: compares the replicas that chunkservers report with the rows, and logs differences that are proven.
//!
//! Digests only show where to compare. The leader decides from rows that it reads behind a barrier after the server's list
//! arrived, twice (`plan::inventory`), and its proposals are bound to its term; `state::inventory` checks the rows again.
//!
//! | difference | consequence |
//! |---|---|
//! | a replica is missing | logged as suspected, and its server looks again; if that has a disk out of service, as damaged |
//! | a damaged replica is listed as whole | it counts again, and its server reads it again |
//! | an unknown replica: no row names it | it is set aside, and removed after `inventory.keep_unknown` |
//! | a replica of a known chunk that was made before a restore | it is adopted |
//! | a replica that was never given out | an alarm; it is never removed |

use std::sync::Arc;

use gabion_protocol::config::Span;
use gabion_protocol::error::{ErrorCode, WireError};
use gabion_protocol::ids::{Incarnation, ServerId};
use gabion_protocol::inventory::BUCKETS;
use gabion_protocol::keys::Identity;
use gabion_protocol::limits::{BATCH_ROWS_MAX, INVENTORY_PAGE};
use gabion_protocol::messages::master::{BucketPage, Damage, InventoryReport, Response, ServerInventory};
use gabion_protocol::process::monotonic;

use super::memory::inventories::tracker::Tracker;
use super::memory::suspect_replicas::ORDERS_MAX;
use crate::replica_digests::ServerSession;
use crate::server::shared::{Master, batches, conflict, read_many};
use gabion_plan::inventory::{Differences, compare};
use gabion_raft::blocking::blocking;
use gabion_state::{Command, inventory, read, restored};

impl Master {
    /// Records a chunkserver's report, compares it with the rows, and answers which part of its replicas the server has to
    /// list.
    ///
    /// # Errors
    /// [`ErrorCode::NotFound`] if the server is not registered; [`ErrorCode::WrongRole`] or [`ErrorCode::StaleDirectory`] if
    /// the report does not come from the registered directory; [`ErrorCode::InvalidArgument`] if it breaks a limit.
    pub(in crate::server) async fn inventory(
        &self,
        identity: &Identity,
        report: InventoryReport,
    ) -> Result<Response, WireError> {
        // On a new connection, a server sends its first heartbeat only after the answer to an empty report.
        let is_first = report.digests.is_empty() && report.listed.is_none();
        let (server, incarnation) = (report.server, report.incarnation);
        let answering = Box::pin(self.answer_inventory(identity, report));
        match is_first {
            true => self.while_server_waits(server, incarnation, answering).await,
            false => answering.await,
        }
    }

    async fn answer_inventory(&self, identity: &Identity, report: InventoryReport) -> Result<Response, WireError> {
        let (server, received) = (report.server, monotonic());
        self.check_reporter(identity, server, report.incarnation).await?;
        check(&report)?;
        self.memory.servers.highest_ids.record_report(&report);
        let Some(epoch) = self.epoch() else {
            let (epoch, list) = (None, None);
            return Ok(Response::InventoryAnswer { epoch, list });
        };
        self.ensure_ids_unused().await?;
        let (inventories, digests) = (&self.memory.servers.inventories, &self.memory.replica_digests);
        self.prepare_digests(server);
        if inventories.with(server, epoch.term, |tracker| tracker.loses_disk(report.complete)) {
            self.fleet.lock().restarted(server, monotonic());
        }
        let stay = self.server_session(server, report.incarnation, epoch.term);
        let Some(stay) = stay.filter(|stay| received > stay.since) else {
            // What a server held before its present session proves nothing.
            let (epoch, list) = (Some(epoch), None);
            return Ok(Response::InventoryAnswer { epoch, list });
        };
        if !digests.has_session(server, stay) {
            let next = self.read_stale(|view| inventory::next_number(view)).await?;
            digests.begin_session(server, stay, next);
        }
        let (quiet, now) = (self.settings().inventory.quiet.0, monotonic());
        let (judged, more_proved) = inventories.with(server, epoch.term, |tracker| {
            tracker.start_session(stay.since);
            digests.with_known(server, |ours| tracker.take(&report, ours, now));
            let judged = report.listed.as_ref();
            let judged = judged.is_some_and(|page| tracker.takes(page, quiet, now));
            (judged, digests.compare(server, stay, tracker.theirs()))
        });
        let expected = digests.take_fewest_expected(server);
        let is_verified = digests.verified_replicas(server, stay).is_complete();
        if inventories.with(server, epoch.term, |of| of.begins_to_lack(expected, is_verified)) {
            self.memory.health.outdate_overview();
        }
        if more_proved {
            // Surplus replicas may be dropped because this server has proved that it holds its own.
            self.memory.repairs.wake();
        }
        if let Some(page) = report.listed.filter(|_| judged) {
            self.judge(server, page, stay).await?;
        }
        let verified = digests.verified_replicas(server, stay);
        let ask = |tracker: &mut Tracker| {
            let now = monotonic();
            tracker
                .ask(quiet, now)
                .or_else(|| tracker.ask_busy(quiet, &verified, now))
        };
        let list = inventories.with(server, epoch.term, ask);
        let epoch = Some(epoch);
        Ok(Response::InventoryAnswer { epoch, list })
    }

    /// Returns the present session of `server`; `None` if this master has received no heartbeat of it.
    fn server_session(&self, server: ServerId, incarnation: Incarnation, term: u64) -> Option<ServerSession> {
        let since = self
            .fleet
            .read(|fleet| fleet.seen(server, incarnation).map(|seen| seen.steady_since));
        since.map(|since| ServerSession { term, since })
    }

    /// Has the replica digests of `server` computed from its rows, unless they are ready. One task scans the waiting servers in
    /// turn.
    pub(super) fn prepare_digests(&self, server: ServerId) {
        if self.memory.replica_digests.expected_replicas(server).is_some() {
            return;
        }
        let inventories = &self.memory.servers.inventories;
        inventories.unscanned.lock().insert(server);
        let Ok(turn) = Arc::clone(&inventories.walks).try_lock_owned() else {
            return;
        };
        let (digests, raft) = (Arc::clone(&self.memory.replica_digests), self.raft.clone());
        let unscanned = Arc::clone(&inventories.unscanned);
        let next = move || unscanned.lock().pop_first();
        // A registered scan must end even if the request is cancelled, or the server would never get digests.
        tokio::spawn(async move {
            while let Some(server) = next() {
                let Some(walk) = digests.begin(server) else { continue };
                let (view, began, digests) = (raft.stale_view().await, monotonic(), Arc::clone(&digests));
                match blocking(move || digests.walk(&walk, &view)).await {
                    Ok(Ok(())) => {
                        let took = monotonic().saturating_sub(began);
                        tracing::debug!(%server, ?took, "computed the checksums of a chunkserver's replica list");
                    }
                    Ok(Err(error)) => {
                        tracing::error!(%server, %error, "cannot scan the replica metadata of a chunkserver")
                    }
                    // The process is stopping.
                    Err(_) => break,
                }
            }
            drop(turn);
        });
    }

    /// Compares the listed replicas in `page` with rows read behind a barrier, and logs the proven differences.
    async fn judge(&self, server: ServerId, page: BucketPage, stay: ServerSession) -> Result<(), WireError> {
        let term = stay.term;
        let view = self.proven_view().await?;
        let (found, page) = read_many(view, move |view| Ok((compare(view, server, &page)?, page))).await?;
        let (proven, replicas, complete, listed) = self.memory.servers.inventories.with(server, term, |tracker| {
            let proven = tracker.compared(&page, found, monotonic());
            tracker.is_logging = !proven.is_empty();
            (proven, tracker.replicas, tracker.complete, tracker.listed.take())
        });
        if !proven.is_empty() {
            let logged = self.act_on(server, &proven, (replicas, complete), term).await;
            self.memory.servers.inventories.with(server, term, |tracker| {
                tracker.is_logging = false;
                if logged.is_err() {
                    tracker.compare_again();
                }
            });
            logged?;
        }
        // Not before the missing replicas are logged: the listing verifies the others.
        if let Some((bucket, asked)) = listed {
            self.memory.replica_digests.listed(server, stay, bucket, asked);
        }
        self.memory.repairs.wake();
        Ok(())
    }

    /// Logs the proven differences `proven`, and raises an alarm if too many replicas of the server are unknown.
    async fn act_on(
        &self,
        server: ServerId,
        proven: &Differences,
        (replicas, complete): (u64, bool),
        term: u64,
    ) -> Result<(), WireError> {
        // After a restore, differences are expected, and `gabion admin restore status` sums them up.
        let is_restored = self.read_stale(|view| restored::is_open(view)).await?;
        if !is_restored {
            log_differences(server, proven, complete);
        }
        self.adopt_replicas(server, proven, term).await?;
        // A restore or the loss of an index can leave millions of missing replicas, and a server re-checks only a few dozen a second.
        let expected = self.memory.replica_digests.expected_replicas(server).unwrap_or(0);
        let lacks_many = expected.saturating_sub(replicas) > ORDERS_MAX as u64;
        let (needs_check, keep_ms) = (
            complete && !is_restored && !lacks_many,
            self.settings().inventory.keep_unknown.millis(),
        );
        let what = match complete {
            true => "missing from its chunkserver's inventory",
            false => "unavailable: a disk on its chunkserver is out of service",
        };
        let damage = |(chunk, replica)| Damage {
            chunk,
            replica,
            what: what.to_owned(),
        };
        // Forgotten replicas get no command, because they must not be touched.
        let [doubted, missing, unknown] =
            [&proven.doubted, &proven.missing, &proven.unknown].map(|set| Vec::from_iter(set.iter().copied()));
        let most = BATCH_ROWS_MAX;
        let doubted = batches(&doubted, most, |replicas| Command::DamageDoubted { server, replicas });
        let missing = batches(&missing, most, |lost| match needs_check {
            true => Command::DamageSuspected {
                found: lost.into_iter().map(|id| (server, damage(id))).collect(),
            },
            false => Command::DamageFound {
                server,
                found: lost.into_iter().map(damage).collect(),
            },
        });
        let unknown = batches(&unknown, most, |found| Command::UnknownFound {
            server,
            held: replicas,
            keep_ms,
            replicas: found,
        });
        for command in Vec::from_iter(doubted.chain(missing).chain(unknown)) {
            self.propose_in_term(term, &command).await?;
        }
        if !proven.unknown.is_empty()
            && let Some(doubt) = self.read_stale(move |view| inventory::doubt(view, server)).await?
            && doubt.stopped
        {
            let believed = inventory::unknown_limit(replicas);
            tracing::error!(
                %server, unknown = doubt.unknown, replicas, believed,
                "too many replicas on a chunkserver are unknown to the masters; none will be removed until you run \
                 `gabion admin inventory accept`"
            );
        }
        Ok(())
    }

    /// Returns how the replicas of each chunkserver compare with the rows.
    ///
    /// # Errors
    /// A redirect to the leader.
    pub(in crate::server) async fn inventories(&self) -> Result<Vec<ServerInventory>, WireError> {
        let epoch = self.leading()?;
        let rows = self.read_stale(|view| {
            let servers = read::servers(view)?.into_iter().filter(|(_, row)| !row.retired);
            servers
                .map(|(server, row)| Ok((server, row.name, inventory::doubt(view, server)?)))
                .collect::<Result<Vec<_>, _>>()
        });
        let (rows, now) = (rows.await?, monotonic());
        let trackers = self.memory.servers.inventories.servers.lock();
        let shown = rows.into_iter().map(|(server, name, doubt)| {
            let tracker = trackers.get(&server).filter(|tracker| tracker.term == epoch.term);
            let count =
                |of: fn(&Tracker) -> usize| tracker.map_or(0, |tracker| u16::try_from(of(tracker)).unwrap_or(u16::MAX));
            ServerInventory {
                server,
                name,
                age_ms: tracker.map(|tracker| Span(now.saturating_sub(tracker.heard)).millis()),
                copies: tracker.map_or(0, |tracker| tracker.replicas),
                complete: tracker.is_none_or(|tracker| tracker.complete),
                refused: tracker.map_or(0, |tracker| tracker.refused),
                heard: count(Tracker::reported_buckets),
                differing: count(Tracker::differing),
                compared: tracker.map_or(0, |tracker| tracker.compared),
                missing: tracker.map_or(0, |tracker| tracker.missing),
                unknown: doubt.map_or(0, |doubt| doubt.unknown),
                stopped: doubt.is_some_and(|doubt| doubt.stopped),
                forgotten: tracker.map_or(0, Tracker::forgotten),
            }
        });
        Ok(shown.collect())
    }

    /// Accepts, for an operator, that so many replicas of `server` are unknown: they are then set aside and removed like few
    /// ones.
    ///
    /// # Errors
    /// [`ErrorCode::Conflict`] if the server has not been stopped for that reason; or a redirect to the leader.
    pub(in crate::server) async fn accept_unknown(&self, server: ServerId) -> Result<Response, WireError> {
        let view = self.view().await?;
        let doubt = read_many(view, move |view| Ok(inventory::doubt(view, server)?));
        match doubt.await? {
            Some(doubt) if doubt.stopped => {}
            // The answer to an earlier request may have been lost.
            Some(doubt) if doubt.accepted => return Ok(Response::Done),
            _ => {
                let message = format!(
                    "there is nothing to accept for chunkserver number {server}: no replica removals are waiting for \
                     approval"
                );
                let help = "run `gabion admin inventory status` to see which chunkservers are waiting for approval";
                return Err(conflict(message, help));
            }
        }
        self.propose(&Command::UnknownAccepted { server }).await?;
        if let Some(tracker) = self.memory.servers.inventories.servers.lock().get_mut(&server) {
            tracker.reset_backoff();
        }
        Ok(Response::Done)
    }
}

/// Checks the limits of a report.
fn check(report: &InventoryReport) -> Result<(), WireError> {
    let digests = report.digests.len();
    let fits = usize::from(report.first) + digests <= usize::from(BUCKETS);
    let listed = report.listed.as_ref().map_or(0, |page| page.replicas.len());
    if fits && listed <= INVENTORY_PAGE {
        return Ok(());
    }
    let message = format!(
        "the inventory report from chunkserver number {} exceeds the limits: it has {digests} digests starting at \
         bucket {}, and {listed} replicas",
        report.server, report.first
    );
    Err(WireError::new(ErrorCode::InvalidArgument, message)
        .help("run the same release on the chunkserver as on the masters"))
}

/// Writes the proven differences to this master's own log, for operators.
fn log_differences(server: ServerId, proven: &Differences, complete: bool) {
    let (missing, unknown) = (proven.missing.len(), proven.unknown.len());
    let (forgotten, doubted) = (proven.forgotten.len(), proven.doubted.len());
    tracing::warn!(
        %server, missing, unknown, forgotten, doubted, complete,
        "a chunkserver's inventory differs from the masters' metadata"
    );
    if let Some((chunk, _)) = proven.forgotten.first() {
        tracing::error!(
            %server, forgotten, %chunk,
            "a chunkserver holds chunks that these masters never allocated, so the masters must have been started from \
             outdated copies of their directories; the chunks will not be removed"
        );
    }
}
