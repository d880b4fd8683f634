//! Disks of chunkservers: what each server reports of its own, for operators; which replicas have to leave disks that fail or
//! are drained, for repair; and which disks operators want drained.
//!
//! Nothing of this is logged. A new leader receives the reports within seconds, and until then treats those replicas like any
//! others. A report only causes other replicas to be made; the reported one is then dropped by the rule for surplus replicas,
//! which `state::repair` enforces. That a disk is drained is recorded on the disk itself; here an operator's request only
//! waits for the server's next report, and the operator sees whether it arrived.

use gabion_protocol::error::{ErrorCode, WireError};
use gabion_protocol::ids::ServerId;
use gabion_protocol::keys::{Identity, hex};
use gabion_protocol::limits::{DISKS_MAX, LEAVING_PAGE, MESSAGE_BYTES_MAX};
use gabion_protocol::messages::encode;
use gabion_protocol::messages::master::{DiskReport, DiskState, Order, Response};
use gabion_protocol::process::monotonic;

use crate::server::shared::Master;
use gabion_state::balance;

/// Most bytes of disks in one answer. The rest of the message is for the answer around them.
const PAGE_BYTES_MAX: usize = MESSAGE_BYTES_MAX - 64;

impl Master {
    /// Records a chunkserver's report of its disks, and answers with an operator's orders for them.
    ///
    /// # Errors
    /// [`ErrorCode::NotFound`] if the server is not registered; [`ErrorCode::WrongRole`] or [`ErrorCode::StaleDirectory`] if
    /// the report does not come from the registered directory; [`ErrorCode::InvalidArgument`] if it breaks a limit.
    pub(in crate::server) async fn disk_report(
        &self,
        identity: &Identity,
        report: DiskReport,
    ) -> Result<Response, WireError> {
        let server = report.server;
        self.check_reporter(identity, server, report.incarnation).await?;
        if report.disks.len() > DISKS_MAX || report.leaving.len() > LEAVING_PAGE {
            let message = format!("the disk report from chunkserver number {server} exceeds the size limit");
            return Err(WireError::new(ErrorCode::InvalidArgument, message)
                .help("run the same release on the chunkserver as on the masters"));
        }
        let leaves = !report.leaving.is_empty();
        let orders = self.memory.servers.disks.orders(server, &report.disks, monotonic());
        let may_balance = report.disks.len() > 1 && self.read_stale(|view| balance::runs(view)).await?;
        self.memory.servers.disks.take(report, may_balance, monotonic());
        if leaves {
            self.memory.repairs.wake();
        }
        match self.epoch() {
            Some(epoch) if !orders.is_empty() => Ok(Response::DiskAnswer { epoch, orders }),
            _ => Ok(Response::Done),
        }
    }

    /// Returns the order that lets `server` move replicas between its own disks, unless rebalancing is stopped or repair has work.
    pub(super) fn disk_balance_order(&self, server: ServerId) -> Option<Order> {
        let applies = self.memory.servers.disks.is_balancing(server) && !self.memory.repairs.is_busy();
        applies.then(|| Order::BalanceDisks {
            threshold_ppm: self.settings().balance.threshold_ppm(),
        })
    }

    /// Has a chunkserver drain one of its disks, or take it into service again.
    ///
    /// # Errors
    /// [`ErrorCode::NotFound`] if no report to this leader named the disk, or if it is out of service;
    /// [`ErrorCode::TooFewServers`] if its replicas could not be made elsewhere and `force` is not set; or a redirect to the
    /// leader.
    pub(in crate::server) async fn drain_disk(
        &self,
        server: ServerId,
        disk: [u8; 16],
        drain: bool,
        force: bool,
    ) -> Result<Response, WireError> {
        let refuse = |code, message: String, help: &str| Err(WireError::new(code, message).help(help));
        let (name, list) = (hex(&disk), "list the disks with `gabion admin disk list`");
        match self.memory.servers.disks.state(server, disk) {
            None => {
                let message = format!("chunkserver number {server} has not reported disk {name} to the current leader");
                return refuse(ErrorCode::NotFound, message, list);
            }
            Some(DiskState::OutOfService) => {
                let message = format!(
                    "disk {name} of chunkserver number {server} is out of service, so its replicas are already being \
                     re-replicated"
                );
                return refuse(ErrorCode::NotFound, message, list);
            }
            Some(_) => {}
        }
        if drain && !force {
            let (plan, _) = self.estimate(self.view().await?, server).await?;
            // The chunks on the disk are only some of the server's, so this may refuse more than necessary.
            let (others, wanted) = (plan.others.len(), plan.wanted_max);
            if others < usize::from(wanted) {
                let message = format!(
                    "cannot drain disk {name} of chunkserver number {server}: too few other chunkservers are in \
                     service ({others} available, but some chunks need {wanted} replicas)"
                );
                let help = "add a chunkserver first, or use --force to start the drain anyway; the disk then keeps \
                    those replicas until another chunkserver is available";
                return refuse(ErrorCode::TooFewServers, message, help);
            }
        }
        self.memory.servers.disks.want(server, disk, drain, monotonic());
        Ok(Response::Done)
    }

    /// Returns the disks of the chunkservers after `after`, as many as fit one message.
    ///
    /// # Errors
    /// A redirect to the leader.
    pub(in crate::server) async fn disk_page(&self, after: Option<ServerId>) -> Result<Response, WireError> {
        let (rows, disks, now) = (self.server_rows().await?, &self.memory.servers.disks, monotonic());
        let (mut servers, mut bytes, mut more) = (Vec::new(), 0, false);
        for (server, row) in rows.list.iter().filter(|(id, row)| Some(*id) > after && !row.retired) {
            let shown = disks.shown(*server, row.name.clone(), row.incarnation, now);
            bytes += encode(&shown).len();
            more = bytes > PAGE_BYTES_MAX && !servers.is_empty();
            if more {
                break;
            }
            servers.push(shown);
        }
        Ok(Response::DiskPage { servers, more })
    }
}
