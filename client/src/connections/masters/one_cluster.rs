//! Refuses all requests if the configured masters belong to separate clusters.
//!
//! Masters that were first started with different lists of members form separate clusters. These share a cluster id and keys, so
//! the handshake cannot tell them apart, and each run of a program would use whichever one it reached first.
//!
//! A client asks for the cluster's members with its first request. If all its addresses are among them, the check is over and has
//! cost nothing. Otherwise it asks every master for its status.

use std::time::Duration;

use futures_util::{Stream, StreamExt as _};
use gabion_protocol::ids::Timeline;
use gabion_protocol::messages::master::{Call, Response, Status};
use gabion_protocol::{Action, ErrorCode, WireError};
use parking_lot::Mutex;

/// The masters get this fraction of the client's timeout to answer, and at least [`WAIT_MIN`]. It is short because an address
/// that is not a member usually belongs to a machine that is gone.
const WAIT_DIVISOR: u32 = 60;
const WAIT_MIN: Duration = Duration::from_millis(500);

/// What a client knows about the clusters that its configured masters belong to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Verdict {
    /// No master has named its members yet.
    Unknown,
    /// A configured address is not one that the members advertise, so all masters must be asked.
    Suspect,
    /// Some masters did not answer when all were asked. They are asked again when the next session is opened.
    Incomplete,
    OneCluster,
}

/// The progress of the check. All clients that are derived from one configuration share it.
#[derive(Debug)]
pub(super) struct ClusterCheck {
    configured: Vec<String>,
    verdict: Mutex<Verdict>,
    /// Held while all masters are asked, so that concurrent requests wait for the same result.
    surveying: tokio::sync::Mutex<()>,
}

impl ClusterCheck {
    pub(super) fn new(configured: &[String]) -> Self {
        let is_single = configured.iter().all(|address| *address == configured[0]);
        Self {
            configured: configured.to_vec(),
            verdict: Mutex::new(if is_single {
                Verdict::OneCluster
            } else {
                Verdict::Unknown
            }),
            surveying: tokio::sync::Mutex::default(),
        }
    }

    /// Returns whether `call` should ask for the members of the cluster.
    pub(super) fn wants_members(&self, call: &Call) -> bool {
        match *self.verdict.lock() {
            Verdict::Unknown => true,
            Verdict::Incomplete => matches!(call, Call::OpenSession),
            Verdict::Suspect | Verdict::OneCluster => false,
        }
    }

    /// Records the addresses of the members that a master has named, if it has named any.
    pub(super) fn learn(&self, members: &[String]) {
        let mut verdict = self.verdict.lock();
        if !members.is_empty() && matches!(*verdict, Verdict::Unknown | Verdict::Incomplete) {
            *verdict = if self.are_all_among(members) {
                Verdict::OneCluster
            } else {
                Verdict::Suspect
            };
        }
    }

    fn are_all_among(&self, members: &[String]) -> bool {
        self.configured.iter().all(|address| members.contains(address))
    }

    /// Returns whether all masters must be asked before a request can succeed.
    pub(super) fn needs_survey(&self, is_change: bool) -> bool {
        match *self.verdict.lock() {
            Verdict::Unknown => is_change,
            Verdict::Suspect => true,
            Verdict::Incomplete | Verdict::OneCluster => false,
        }
    }

    /// Fails if two masters belong to separate clusters. Polling `answers` asks all masters for their status.
    pub(super) async fn survey(
        &self,
        is_change: bool,
        mut answers: impl Stream<Item = Result<Response, WireError>> + Unpin,
    ) -> Result<(), WireError> {
        let _surveying = self.surveying.lock().await;
        if !self.needs_survey(is_change) {
            return Ok(());
        }
        let (mut seen, mut verdict) = (Vec::<Status>::new(), Verdict::OneCluster);
        while let Some(answer) = answers.next().await {
            let Ok(Response::Status(status)) = answer else {
                verdict = Verdict::Incomplete;
                continue;
            };
            if let Some(other) = seen.iter().find(|other| are_separate(other, &status)) {
                *self.verdict.lock() = Verdict::Suspect;
                return Err(separate_clusters(other, &status));
            }
            let members = Vec::from_iter(status.masters.iter().map(|master| master.client_address.clone()));
            if self.are_all_among(&members) {
                verdict = Verdict::OneCluster;
                break;
            }
            // A master without a leader may still turn out to be in another cluster.
            if status.leader.is_none() {
                verdict = Verdict::Incomplete;
            }
            seen.push(*status);
        }
        *self.verdict.lock() = verdict;
        Ok(())
    }
}

/// Returns how long a survey waits for the masters, if the client's timeout is `wait`.
pub(super) fn survey_timeout(wait: Duration) -> Duration {
    WAIT_MIN.max(wait / WAIT_DIVISOR)
}

/// Returns whether `call` changes the cluster permanently.
pub(super) fn is_change(call: &Call) -> bool {
    match call {
        Call::Admin(admin) => !admin.is_read_only(),
        _ => !call.commands().is_empty(),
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
        let needs_survey = |configured: &str, members: &str| {
            let addresses = |list: &str| Vec::from_iter(list.split(' ').map(str::to_owned));
            let check = ClusterCheck::new(&addresses(configured));
            check.learn(&addresses(members));
            assert!(!check.wants_members(&Call::OpenSession));
            assert_eq!(check.needs_survey(true), check.needs_survey(false));
            check.needs_survey(false)
        };
        assert!(!needs_survey("a b c", "a b c"));
        assert!(!needs_survey("a b", "a b c"), "only some members are configured");
        assert!(!needs_survey("a", "b c d"), "one address cannot name two clusters");
        assert!(needs_survey("a b", "c d e"));
        assert!(needs_survey("a b c", "b"));
        assert!(needs_survey("a b", "a c d"));
    }

    #[test]
    fn only_a_change_waits_for_the_members() {
        let check = ClusterCheck::new(&["a".to_owned(), "b".to_owned()]);
        check.learn(&[]);
        assert!(check.needs_survey(true) && !check.needs_survey(false));
    }
}
