//! Reports the state of the disks to the leader, with the replicas that are to leave a failing or draining disk; the replies say
//! which disks to drain.

use std::time::Duration;

use gabion_protocol::limits::{DISKS_MAX, LEAVING_PAGE};
use gabion_protocol::messages::master::{Call, ChunkserverCall, DiskInfo, DiskOrder, DiskReport, DiskState, Response};
use gabion_protocol::net::Connection;
use gabion_protocol::{ChunkId, ServerId, WireError};
use tokio::time::Instant;

use super::handle::{ANSWER, Masters, ask, unexpected};

/// Time between two reports while no disk changes its state.
const STEADY: Duration = Duration::from_secs(5);
/// Time between two reports while replicas are to leave a disk.
const LEAVING: Duration = Duration::from_secs(1);
/// How long the permission to balance the disks lasts if no leader repeats it.
const BALANCE_PERMISSION: Duration = Duration::from_secs(10);

/// The progress of the reports on one connection.
#[derive(Debug, Default)]
pub(super) struct DiskReports {
    /// When the last one was sent, and the states in it, whether or not it was answered.
    last: Option<(Instant, Vec<DiskState>)>,
    /// The chunk after which the next list of leaving replicas begins.
    leaving: Option<ChunkId>,
}

impl DiskReports {
    fn is_due(&self, states: &[DiskState], leaves: bool) -> bool {
        let period = if leaves { LEAVING } else { STEADY };
        let is_recent = |(at, sent): &(Instant, Vec<DiskState>)| sent == states && at.elapsed() < period;
        !self.last.as_ref().is_some_and(is_recent)
    }
}

impl Masters {
    /// Returns how far a disk's utilisation may be from the mean, in millionths; `None` unless the leader allows balancing the disks.
    pub(crate) fn disk_balance_threshold(&self) -> Option<u32> {
        let (threshold_ppm, received) = (*self.0.disk_balance.lock())?;
        (received.elapsed() < BALANCE_PERMISSION).then_some(threshold_ppm)
    }

    /// Sends the leader a report of the disks, if one is due, and follows the orders in the reply.
    pub(super) async fn report_disks(
        &self,
        connection: &Connection,
        server: ServerId,
        reports: &mut DiskReports,
    ) -> Result<(), WireError> {
        let store = &self.0.store;
        let disks: Vec<DiskInfo> = store.disk_infos();
        let states: Vec<_> = disks.iter().map(|disk| disk.state).collect();
        let leaves = |disk: &DiskInfo| {
            matches!(disk.state, DiskState::Failing | DiskState::Draining)
                && disk.copies.is_some_and(|copies| copies > 0)
        };
        if !reports.is_due(&states, disks.iter().any(leaves)) {
            return Ok(());
        }
        // A disk that could not list its replicas is out of service by now, and the next report says so.
        let (leaving, next) = store.leaving(reports.leaving, LEAVING_PAGE).await.unwrap_or_default();
        let request = Call::Chunkserver(ChunkserverCall::Disks(Box::new(DiskReport {
            server,
            incarnation: store.identity().incarnation,
            disks,
            leaving,
        })));
        // Even if there is no reply: the reports after this one must not wait for it again at once.
        reports.last = Some((Instant::now(), states));
        match ask(connection, &request, ANSWER).await? {
            Response::Done => {}
            Response::DiskAnswer { epoch, orders } => {
                if self.accept(epoch).await? {
                    self.obey_about_disks(orders).await;
                }
            }
            _ => return Err(unexpected(connection)),
        }
        reports.leaving = next;
        self.report_disk_speeds(connection, server).await
    }

    /// Executes orders about draining. Those that fail are repeated by the leader.
    async fn obey_about_disks(&self, orders: Vec<DiskOrder>) {
        for order in orders.into_iter().take(DISKS_MAX) {
            if let Err(error) = self.0.store.set_draining(order.disk, order.drain).await {
                tracing::error!(%error, drain = order.drain, "cannot start or stop draining a disk");
            }
        }
    }
}
