//! The leader probes the addresses that masters report for themselves, and records them in the membership.
//!
//! The change is an ordinary membership entry with the same voters.

use std::time::Duration;

use gabion_protocol::ids::Incarnation;
use gabion_protocol::keys::Role;
use openraft::{ChangeMembers, Precondition};

use super::book::{OwnAddress, Profile};
use super::choice;
use crate::handle::RaftHandle;
use crate::root_keys::dial_any;
use crate::types::{MasterNode, ProposeError};

/// Longest wait for a master to answer at an address.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// A member that reports other addresses than the membership has.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AddressReport {
    /// The member's id.
    pub id: u64,
    /// Its addresses in the membership.
    pub recorded: MasterNode,
    /// The process that made the report.
    incarnation: Incarnation,
    raft: Option<OwnAddress>,
    client: Option<OwnAddress>,
}

impl RaftHandle {
    /// Returns the members, including this one, that report other addresses than the membership has.
    #[must_use]
    pub fn address_reports(&self) -> Vec<AddressReport> {
        let links = &self.0.links;
        let report = |(id, recorded): (u64, MasterNode)| {
            let (incarnation, Profile { raft, client, .. }) = match id == self.id() {
                true => (links.local.incarnation, links.book.own.clone()),
                false => links.book.profile(id)?,
            };
            let raft = raft.filter(|own| own.address != recorded.raft_address);
            let client = client.filter(|own| own.address != recorded.client_address);
            (raft.is_some() || client.is_some()).then_some(AddressReport {
                id,
                recorded,
                incarnation,
                raft,
                client,
            })
        };
        self.nodes().into_iter().filter_map(report).collect()
    }

    /// Probes the addresses in `report`. Returns the addresses that the member should have, and a sentence about each reported
    /// address that is not among them.
    pub async fn verify_addresses(&self, report: &AddressReport) -> (MasterNode, Vec<String>) {
        let (mut node, mut refusals) = (report.recorded.clone(), Vec::new());
        for (kind, role, own, address) in [
            ("raft", Role::Master, &report.raft, &mut node.raft_address),
            ("client", Role::Client, &report.client, &mut node.client_address),
        ] {
            let Some(own) = own else { continue };
            // The leader may be unable to reach a client address that works for clients, as behind a NAT.
            let checked = if role == Role::Client && !own.is_advertised && report.raft.is_none() {
                Err("to change the client address without changing the raft address, set `client_advertise`".to_owned())
            } else {
                choice::check(own, address, |address| self.probe(report, role, address)).await
            };
            match checked {
                Ok(()) => address.clone_from(&own.address),
                Err(why) => refusals.push(format!(
                    "m{} keeps the {kind} address {address}, although its configuration specifies {}: {why}",
                    report.id, own.address
                )),
            }
        }
        (node, refusals)
    }

    /// Checks that the process which made `report` accepts a peer with `role` at `address`.
    async fn probe(&self, report: &AddressReport, role: Role, address: String) -> Result<(), String> {
        let dialers = self.0.links.local.dialers_as(role, report.id);
        let dialed = dial_any(&address, &dialers, PROBE_TIMEOUT).await;
        let (connection, _) = dialed.map_err(|error| error.message)?;
        connection.close();
        // The second half identifies the process, at both of its addresses.
        match connection.peer().introduction.incarnation.0[8..] == report.incarnation.0[8..] {
            true => Ok(()),
            false => Err("another process with the same master id is listening at that address".to_owned()),
        }
    }

    /// Records `node` as the addresses of the member that made `report`.
    ///
    /// # Errors
    /// [`ProposeError::RetrySoon`] if the membership is changing, or has changed since the report; otherwise as for any command.
    pub async fn record_addresses(&self, report: &AddressReport, node: MasterNode) -> Result<(), ProposeError> {
        let _one = self.0.changing.lock().await;
        let current = self.watched().membership_config;
        let members = current.membership();
        // `SetNodes` would add a master that was removed meanwhile as a learner.
        if members.get_node(&report.id) != Some(&report.recorded) || members.get_joint_config().len() > 1 {
            return Err(ProposeError::RetrySoon("a membership change is in progress".to_owned()));
        }
        let unchanged = Precondition::LastMembershipLogId {
            last_membership_log_id: *current.log_id(),
        };
        let change = ChangeMembers::SetNodes([(report.id, node)].into());
        let changed = self.0.raft.change_membership_if(change, false, [unchanged]).await;
        changed.map(drop).map_err(|error| self.raft_write_error(error))
    }
}
