//! Free space on the masters' disks, as the leader knows it.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;

use gabion_raft::space::judge::{Voter, WritePolicy};

/// How long the last answer of an unresponsive voter counts, so that a restart is not mistaken for a lack of space.
const SAID: Duration = Duration::from_secs(10);

/// The leader's last decision, and the answers of the voters that led to it.
#[derive(Debug, Default)]
pub(crate) struct SpaceStatus(pub(crate) Mutex<(WritePolicy, BTreeMap<u64, Voter>)>);

/// The last answer of each voter, and when it came.
pub(crate) struct LastAnswers {
    pub(crate) since: Duration,
    pub(crate) voters: BTreeMap<u64, (Duration, Voter)>,
}

impl LastAnswers {
    /// Adds a round of answers, and returns what counts for each voter: for one that is silent, its last answer if that is
    /// recent.
    pub(crate) fn merge(&mut self, answers: BTreeMap<u64, Voter>, now: Duration) -> BTreeMap<u64, Voter> {
        let mut all = BTreeMap::new();
        for (id, answer) in answers {
            let voter = match (answer, self.voters.get(&id)) {
                (Voter::Silent, Some((at, said))) if now.saturating_sub(*at) < SAID => said.clone(),
                (Voter::Silent, None) if now.saturating_sub(self.since) < SAID => Voter::Unknown,
                (Voter::Silent, _) => Voter::Silent,
                (answer, _) => {
                    self.voters.insert(id, (now, answer.clone()));
                    answer
                }
            };
            all.insert(id, voter);
        }
        all
    }
}
