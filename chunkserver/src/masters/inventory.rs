//! Reports to the leader which replicas this server has: a few replica digests after each heartbeat, and lists of replicas where
//! it asks for them.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use gabion_protocol::inventory::{BUCKETS, Bucket};
use gabion_protocol::limits::INVENTORY_PAGE;
use gabion_protocol::messages::master::{BucketPage, BucketRequest, Call, ChunkserverCall, InventoryReport, Response};
use gabion_protocol::net::Connection;
use gabion_protocol::{ServerId, WireError};

use super::handle::{ANSWER, Masters, ask, unexpected};
use super::pace::Pace;

/// Timeout for the leader's reply to a list.
const LISTED: Duration = Duration::from_secs(10);
/// Most lists sent after one heartbeat: many buckets that differ are compared one after the other without hurry.
const LISTS_PER_HEARTBEAT: usize = 16;

/// The progress of the reports on one connection.
#[derive(Debug, Default)]
pub(super) struct Round {
    /// The next bucket whose digest is due; `None` before the first report, which has all of them: until a leader has compared
    /// them, it relies on few of this server's replicas.
    next: Option<u16>,
    /// When the leader last had nothing more to ask; `None` while it has.
    finished: Option<Instant>,
    /// Which disks are in service, and since when these; `None` before the first report.
    serving: Option<(Vec<bool>, Instant)>,
    /// The number of rebuilt indexes at the last report.
    rebuilt_indexes: Option<usize>,
}

impl Masters {
    /// Reports the highest chunk id and replica number of this server to a master, before the first heartbeat on a connection: a
    /// master must know them before it places a chunk here, whether it is the leader or becomes it later.
    pub(super) async fn report_highest_ids(&self, server: ServerId, connection: &Connection) {
        let mut round = Round::default();
        let report = self.inventory_report(server, (0, Vec::new()), None, &mut round);
        if let Err(error) = ask(
            connection,
            &Call::Chunkserver(ChunkserverCall::Inventory(Box::new(report))),
            ANSWER,
        )
        .await
        {
            tracing::debug!(%error, "cannot send the first inventory report to a master");
        }
    }

    /// Sends the digests that are due, and then the lists for which the leader asks in its replies.
    pub(super) async fn report_inventory(
        &self,
        connection: &Connection,
        server: ServerId,
        round: &mut Round,
    ) -> Result<(), WireError> {
        let pace = Pace::of(server);
        if round
            .finished
            .is_some_and(|finished| finished.elapsed() < pace.inventory)
        {
            return Ok(());
        }
        let (mut digests, mut listed) = (self.digests(round, pace.digests), None);
        round.finished = None;
        for _ in 0..=LISTS_PER_HEARTBEAT {
            let report = self.inventory_report(server, std::mem::take(&mut digests), listed.take(), round);
            let request = Call::Chunkserver(ChunkserverCall::Inventory(Box::new(report)));
            let Response::InventoryAnswer { epoch, list } = ask(connection, &request, LISTED).await? else {
                return Err(unexpected(connection));
            };
            let (Some(epoch), Some(ask)) = (epoch, list) else {
                round.finished = Some(Instant::now());
                break;
            };
            if !self.accept(epoch).await? {
                break;
            }
            listed = self.list(&ask, round).await?;
        }
        Ok(())
    }

    /// Returns the next `count` digests, or all of them the first time, with the number of the first bucket.
    fn digests(&self, round: &mut Round, count: usize) -> (u16, Vec<[u8; 8]>) {
        let most = if round.next.is_some() { count } else { BUCKETS.into() };
        let first = round.next.unwrap_or(0);
        let buckets = (first..BUCKETS).take(most).filter_map(Bucket::new);
        let digests: Vec<_> = buckets
            .map(|bucket| self.0.store.digest(bucket).to_be_bytes())
            .collect();
        // Asked afterwards, because an unchecked disk that was hanging may have come back meanwhile.
        if !self.0.store.may_report_digests() {
            return (0, Vec::new());
        }
        // At most BUCKETS.
        round.next = Some((first + digests.len() as u16) % BUCKETS);
        (first, digests)
    }

    /// Returns the report with these digests and this list.
    fn inventory_report(
        &self,
        server: ServerId,
        (first, digests): (u16, Vec<[u8; 8]>),
        listed: Option<BucketPage>,
        round: &mut Round,
    ) -> InventoryReport {
        // After the list was made: if a disk went out of service meanwhile, the masters must know.
        let stock = self.0.store.stock();
        if round
            .serving
            .as_ref()
            .is_none_or(|(serving, _)| *serving != stock.serving)
        {
            round.serving = Some((stock.serving, Instant::now()));
        }
        // A rebuild may lose replicas, so the leader must hear of the outage even if that began and ended between two reports.
        let before = round.rebuilt_indexes.replace(stock.rebuilt_indexes);
        let had_outage = before.is_some_and(|before| before != stock.rebuilt_indexes);
        InventoryReport {
            server,
            incarnation: self.0.store.identity().incarnation,
            replicas: stock.replicas,
            highest: stock.highest,
            highest_number: stock.highest_number,
            refused: self.0.refused.load(Ordering::Relaxed),
            complete: stock.complete && !had_outage,
            first,
            digests,
            listed,
        }
    }

    /// Returns the page of replicas that `ask` requests; `None` if there is no such bucket, or the files are not checked yet.
    async fn list(&self, ask: &BucketRequest, round: &Round) -> Result<Option<BucketPage>, WireError> {
        let Some(bucket) = Bucket::new(ask.bucket) else {
            return Ok(None);
        };
        let since = round
            .serving
            .as_ref()
            .map_or(Duration::ZERO, |(_, since)| since.elapsed());
        let quiet = self.0.store.quiet(bucket).min(since);
        let listing = self.0.store.list_bucket(bucket, ask.after, INVENTORY_PAGE);
        let (replicas, more) = listing.await?;
        if !self.0.store.may_report_digests() {
            return Ok(None);
        }
        Ok(Some(BucketPage {
            ask: *ask,
            quiet_ms: u64::try_from(quiet.as_millis()).unwrap_or(u64::MAX),
            replicas,
            more,
        }))
    }
}
