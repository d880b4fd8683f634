//! What the peers have acknowledged to have on their disks: the votes they gave, and how far their logs match the
//! leader's.
//!
//! A master whose directory is an older copy has forgotten some of it: it could vote twice in a term, or be counted for
//! an entry that it has lost. Its start counter does not reveal that if the copy was made since the last start. So a
//! master that starts asks the others what it has acknowledged to them, and does not start if its directory holds less.
//!
//! Invariants: only what a peer had synced before it answered is recorded, so that no crash can make a healthy master
//! look like an old copy. Only a leader of a later vote may truncate a log, so a match proves a loss only while the
//! peer's own vote is not later than that of the leader it matched.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::types::{CommittedLeader, LogId, Vote};

/// What one peer has acknowledged **[format]**.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct AckedState {
    /// The latest vote that the peer gave: term and candidate.
    pub(crate) voted: Option<CommittedLeader>,
    /// The leader whose log the peer's log matched last, and the last entry that matched. That leader is always this
    /// master.
    pub(crate) matched: Option<(CommittedLeader, LogId)>,
}

/// What each peer has acknowledged since this process started, by master id.
#[derive(Debug, Default)]
pub(crate) struct AckedStates(Mutex<BTreeMap<u64, AckedState>>);

impl AckedStates {
    /// Returns what `peer` has acknowledged; nothing if it has not answered since this process started.
    pub(crate) fn of(&self, peer: u64) -> AckedState {
        self.0.lock().get(&peer).copied().unwrap_or_default()
    }

    /// Records that `peer` has synced `vote`.
    pub(crate) fn voted(&self, peer: u64, vote: &Vote) {
        let mut all = self.0.lock();
        let promise = all.entry(peer).or_default();
        promise.voted = promise.voted.max(Some(vote.leader_id));
    }

    /// Records that `peer` has synced all entries up to `last` of the log of the leader that `vote` names.
    pub(crate) fn matched(&self, peer: u64, vote: &Vote, last: Option<LogId>) {
        self.voted(peer, vote);
        let Some(last) = last else { return };
        let mut all = self.0.lock();
        let promise = all.entry(peer).or_default();
        let known = promise.matched.filter(|(leader, _)| *leader >= vote.leader_id);
        promise.matched = known.max(Some((vote.leader_id, last)));
    }

    /// Returns whether `peer`, which denies to have the entry at index `conflict`, had acknowledged it to the same
    /// leader: then it has lost a part of its log.
    pub(crate) fn is_loss(&self, peer: u64, vote: &Vote, conflict: u64) -> bool {
        let matched = self.of(peer).matched;
        matched.is_some_and(|(leader, last)| leader == vote.leader_id && conflict <= last.index)
    }
}

/// Compares a master's directory, which holds the vote `voted` and a log up to `last`, with what the master has
/// acknowledged. Returns a description of what the directory lacks, or `None` if it lacks nothing.
pub(crate) fn missing_state(known: &AckedState, voted: Option<CommittedLeader>, last: Option<LogId>) -> Option<String> {
    if let Some(known) = known.voted.filter(|known| Some(*known) > voted) {
        let own = voted.map_or_else(
            || "records no vote".to_owned(),
            |own| format!("last recorded a vote in term {}", own.term),
        );
        return Some(format!(
            "this master voted in term {}, but its directory {own}",
            known.term
        ));
    }
    let (leader, matched) = known.matched?;
    if voted > Some(leader) || last >= Some(matched) {
        return None;
    }
    let own = last.map_or_else(|| "is empty".to_owned(), |last| format!("ends at entry {}", last.index));
    Some(format!(
        "this master acknowledged log entry {}, but the log in its directory {own}",
        matched.index
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::log_id;

    fn vote(term: u64, node: u64) -> Vote {
        Vote::new_committed(term, node)
    }

    fn leader(term: u64, node: u64) -> CommittedLeader {
        vote(term, node).leader_id
    }

    #[test]
    fn what_was_acknowledged_must_be_there() {
        let promises = AckedStates::default();
        assert_eq!(missing_state(&promises.of(2), None, None), None, "nothing is known");
        promises.matched(2, &vote(3, 1), Some(log_id(3, 1, 80)));
        promises.matched(2, &vote(3, 1), Some(log_id(3, 1, 50)));
        let known = promises.of(2);
        assert_eq!(missing_state(&known, Some(leader(3, 1)), Some(log_id(3, 1, 80))), None);
        assert_eq!(missing_state(&known, Some(leader(3, 1)), Some(log_id(3, 1, 81))), None);
        let why = missing_state(&known, Some(leader(3, 1)), Some(log_id(3, 1, 79))).unwrap();
        assert!(why.contains("80") && why.contains("79"), "{why}");
        assert!(missing_state(&known, Some(leader(3, 1)), None).is_some());
        // A longer log of an earlier leader does not contain the entries.
        assert!(missing_state(&known, Some(leader(3, 1)), Some(log_id(2, 3, 200))).is_some());
    }

    #[test]
    fn a_later_leader_may_have_cut_the_log() {
        let promises = AckedStates::default();
        promises.matched(2, &vote(3, 1), Some(log_id(3, 1, 80)));
        assert_eq!(
            missing_state(&promises.of(2), Some(leader(4, 3)), Some(log_id(2, 1, 60))),
            None
        );
        // Under a later vote of this master the log may be shorter, too.
        promises.matched(2, &vote(5, 1), Some(log_id(5, 1, 70)));
        assert_eq!(
            missing_state(&promises.of(2), Some(leader(5, 1)), Some(log_id(5, 1, 70))),
            None
        );
        assert!(missing_state(&promises.of(2), Some(leader(5, 1)), Some(log_id(5, 1, 69))).is_some());
    }

    #[test]
    fn a_vote_must_be_there() {
        let promises = AckedStates::default();
        promises.voted(2, &Vote::new(7, 2));
        promises.voted(2, &Vote::new(6, 3));
        let known = promises.of(2);
        assert!(missing_state(&known, Some(leader(6, 3)), None).is_some());
        assert!(
            missing_state(&known, Some(leader(7, 1)), None).is_some(),
            "another candidate of the term"
        );
        assert!(missing_state(&known, None, None).is_some());
        assert_eq!(missing_state(&known, Some(leader(7, 2)), None), None);
        assert_eq!(missing_state(&known, Some(leader(9, 1)), None), None);
        assert_eq!(promises.of(3), AckedState::default());
    }

    #[test]
    fn a_denied_entry_is_a_loss_only_under_the_same_leader() {
        let promises = AckedStates::default();
        promises.matched(2, &vote(3, 1), Some(log_id(3, 1, 80)));
        assert!(promises.is_loss(2, &vote(3, 1), 80));
        assert!(!promises.is_loss(2, &vote(3, 1), 81));
        assert!(!promises.is_loss(2, &vote(4, 1), 80));
        assert!(!promises.is_loss(3, &vote(3, 1), 80));
    }
}
