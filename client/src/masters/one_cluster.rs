//! Refuses to write if the configured masters belong to separate clusters.
//!
//! Masters that were first started with different lists of members form separate clusters. These share a cluster id and keys, so
//! the handshake cannot tell them apart, and each run of a program would write to whichever one it reached first.

use std::time::Duration;

use futures_util::StreamExt as _;
use gabion_protocol::ids::Timeline;
use gabion_protocol::messages::master::{Call, Freshness, Query, Response, Status};
use gabion_protocol::{Action, ErrorCode, WireError};

use super::{MasterList, Masters};

/// The masters get this fraction of the client's timeout to answer, and at least [`WAIT_MIN`]. It is short because an address
/// that is not a member usually belongs to a machine that is gone.
const WAIT_DIVISOR: u32 = 60;
const WAIT_MIN: Duration = Duration::from_millis(500);

impl MasterList {
    /// Returns whether a configured address may belong to a master that is not a member of the cluster.
    fn may_name_outsider(&self) -> bool {
        let advertised = (0..self.configured).filter(|position| self.members.contains(position));
        self.configured > 1 && !self.members.is_empty() && advertised.count() < self.configured
    }
}

impl Masters {
    /// Checks, once the members are known, that no configured master belongs to another cluster. This sends no request if all
    /// configured addresses are members, or if all masters have answered an earlier check.
    ///
    /// # Errors
    /// [`ErrorCode::WrongCluster`].
    pub(super) async fn check_one_cluster(&self) -> Result<(), WireError> {
        let is_needed = {
            let fleet = self.fleet.lock();
            !fleet.is_checked && fleet.may_name_outsider()
        };
        if !is_needed {
            return Ok(());
        }
        let request = Call::query(Query::Status, Freshness::Stale);
        let mut answers = self.ask_each(&request, WAIT_MIN.max(self.wait / WAIT_DIVISOR));
        let (mut seen, mut is_complete) = (Vec::<Status>::new(), true);
        while let Some((_, answer)) = answers.next().await {
            let Ok(Response::Status(status)) = answer else {
                is_complete = false;
                continue;
            };
            if let Some(other) = seen.iter().find(|other| are_separate(other, &status)) {
                return Err(separate_clusters(other, &status));
            }
            seen.push(*status);
        }
        self.fleet.lock().is_checked = is_complete;
        Ok(())
    }
}

/// Returns whether two masters work in different clusters. A removed master still knows some of the members. Masters that a
/// restore has replaced are in an earlier timeline, and turn clients away themselves.
fn are_separate(one: &Status, other: &Status) -> bool {
    let is_working = |status: &Status| status.leader.is_some() && !status.masters.is_empty();
    let shares_member = one.masters.iter().any(|ours| {
        let mut theirs = other.masters.iter();
        theirs.any(|theirs| theirs.raft_address == ours.raft_address)
    });
    is_working(one)
        && is_working(other)
        && !shares_member
        && Timeline::of_number(one.term) == Timeline::of_number(other.term)
}

fn separate_clusters(one: &Status, other: &Status) -> WireError {
    let members = |status: &Status| {
        let masters = status.masters.iter();
        let names: Vec<_> = masters
            .map(|master| format!("m{} at {}", master.id, master.client_address))
            .collect();
        names.join(", ")
    };
    WireError::new(
        ErrorCode::WrongCluster,
        "the configured masters belong to separate clusters",
    )
    .action(Action::GiveUp)
    .why(format!(
        "one cluster consists of {}, and another of {}",
        members(one),
        members(other)
    ))
    .help(
        "list only the masters of one cluster; to make one cluster of them, see `gabion admin health --explain \
             MASTERS_SPLIT`",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_correct_configuration_costs_no_request() {
        let needs_check = |configured, members: &[usize]| {
            let list = MasterList {
                configured,
                members: members.to_vec(),
                ..MasterList::default()
            };
            list.may_name_outsider()
        };
        assert!(!needs_check(3, &[0, 1, 2]));
        assert!(!needs_check(1, &[0, 1, 2]), "only one member is configured");
        assert!(!needs_check(1, &[1, 2, 3]), "one address cannot name two clusters");
        assert!(needs_check(2, &[2, 3, 4]));
        assert!(needs_check(3, &[1]));
        assert!(needs_check(3, &[3]));
        assert!(needs_check(2, &[0, 2, 3]));
    }
}
