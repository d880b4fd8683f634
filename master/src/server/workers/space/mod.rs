//! Free space on the masters' disks: every master watches its own; the leader asks the voters, and refuses commands that need
//! more space while fewer than a majority have enough. The decisions are those of [`gabion_raft::space::judge`].

pub(in crate::server) mod memory;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use gabion_protocol::error::{ErrorCode, WireError};
use gabion_protocol::ids::RequestId;
use gabion_protocol::messages::master::Op;
use gabion_protocol::process::monotonic;

use self::memory::LastAnswers;
use super::worker::{Pace, Round, Worker};
use crate::server::shared::Master;
use gabion_raft::space::Level;
use gabion_raft::space::judge::{Voter, WritePolicy, verdict};
use gabion_state::client_command::rules;
use gabion_state::read;

/// Interval at which a disk is checked: a burst of writes within that time does not use up what is left below the low
/// watermark.
const INTERVAL: Duration = Duration::from_millis(500);
/// Longest wait for a voter's answer.
const ASK: Duration = Duration::from_millis(400);
/// Longest wait until the commands in the log are applied.
const APPLY_MAX: Duration = Duration::from_secs(5);

/// Checks this master's disk, and while it leads those of all voters.
#[derive(Default)]
pub(super) struct SpaceWatch {
    last_answers: Option<LastAnswers>,
}

impl Worker for SpaceWatch {
    const NAME: &str = "master disk space";
    const PACE: Pace = Pace::Every(INTERVAL);

    async fn round(&mut self, master: &Master, _: &mut Round) -> Result<(), WireError> {
        master.raft.check_disk_space().await;
        if !master.raft.is_established_leader() {
            self.last_answers = None;
            *master.memory.space.0.lock() = (WritePolicy::Open, BTreeMap::new());
            return Ok(());
        }
        let answers = master.raft.rooms(ASK).await;
        let now = monotonic();
        let last_answers = self.last_answers.get_or_insert_with(|| LastAnswers {
            since: now,
            voters: BTreeMap::new(),
        });
        let voters = last_answers.merge(answers, now);
        let decided = verdict(master.id.0, &voters);
        let before = std::mem::replace(&mut *master.memory.space.0.lock(), (decided, voters)).0;
        match decided {
            // Only if decided twice in a row: disks that fill up together do not reach the watermark in the same moment.
            WritePolicy::HandOver(heir) | WritePolicy::HandOverFirst(heir) if before == decided => {
                tracing::warn!(
                    heir,
                    "this master's disk is nearly full; transferring leadership to another master"
                );
                if let Err(error) = master.raft.transfer_leader(heir).await {
                    tracing::warn!(heir, %error, "leadership transfer failed");
                }
            }
            // The queues of mounts are still stored, so they must stop growing.
            WritePolicy::Closed => master.recall_all().await?,
            WritePolicy::Open | WritePolicy::HandOver(_) | WritePolicy::HandOverFirst(_) => {}
        }
        Ok(())
    }
}

impl Master {
    /// Returns the voters that have told this leader that their disks are nearly full.
    pub(in crate::server) fn nearly_full_voters(&self) -> BTreeSet<u64> {
        let (_, voters) = &*self.memory.space.0.lock();
        let low = voters
            .iter()
            .filter(|(_, voter)| matches!(voter, Voter::Said(space) if space.level != Level::Enough));
        low.map(|(id, _)| *id).collect()
    }

    /// Refuses background work that needs space while the masters' disks are full. The message begins with `cannot`.
    pub(in crate::server) fn check_not_full(&self, cannot: &str) -> Result<(), WireError> {
        match &*self.memory.space.0.lock() {
            (WritePolicy::Closed, voters) => Err(refusal(cannot, voters)),
            _ => Ok(()),
        }
    }

    /// Refuses `op` if it needs more space than the masters' disks have. A command that has run already gets its answer,
    /// though: a refusal would be false.
    ///
    /// # Errors
    /// [`ErrorCode::NoSpace`] names the masters and their directories; [`ErrorCode::Busy`] while another master is about to
    /// lead, or while this one's disk is too slow to tell whether the command has run.
    pub(in crate::server) async fn check_space(&self, request: RequestId, op: &Op) -> Result<(), WireError> {
        if !rules(op).needs_space {
            return Ok(());
        }
        let cannot = || rules(op).cannot();
        let error = match &*self.memory.space.0.lock() {
            (WritePolicy::Open | WritePolicy::HandOver(_), _) => return Ok(()),
            (WritePolicy::HandOverFirst(heir), _) => {
                let message = format!(
                    "{} right now: m{heir} is about to take over as leader from m{}",
                    cannot(),
                    self.id
                );
                WireError::new(ErrorCode::Busy, message).why(format!("the disk of m{} is full", self.id))
            }
            (WritePolicy::Closed, voters) => refusal(&cannot(), voters),
        };
        if self.stores_queue(request.session, op).await? {
            return Ok(());
        }
        // The command may be in the log and not applied yet, from an earlier attempt that the client gave up.
        if !self.raft.applied_all(APPLY_MAX).await {
            let message = format!("{}: the masters' disks are slow", cannot());
            return Err(WireError::new(ErrorCode::Busy, message));
        }
        if self.read_stale(move |view| read::has_run(view, request)).await? {
            return Ok(());
        }
        Err(error)
    }
}

/// Returns the error that says whose disk is full, and what helps.
fn refusal(cannot: &str, voters: &BTreeMap<u64, Voter>) -> WireError {
    let mib = |bytes: u64| bytes >> 20;
    let mut error = WireError::new(
        ErrorCode::NoSpace,
        format!("{cannot}: the masters' disks are nearly full"),
    );
    let mut low = Vec::new();
    for (id, voter) in voters {
        let said = match voter {
            Voter::Unknown => "not contacted yet".to_owned(),
            Voter::Silent => "not responding".to_owned(),
            Voter::Said(space) => {
                let (free, needed, dir) = (mib(space.free), mib(space.needed), &space.dir);
                match space.level {
                    Level::Enough => format!("{free} MiB free in {dir}, which is enough"),
                    Level::Low | Level::Spent => {
                        low.push(format!("m{id} ({dir})"));
                        format!("{free} MiB free in {dir}, but {needed} MiB is required")
                    }
                }
            }
        };
        error = error.tried(format!("m{id}"), said);
    }
    let low = low.join(", ");
    error
        .why("too few masters have free space for new metadata; reads and permanent deletions still work")
        .help(format!(
            "free up disk space on {low}; the cluster then accepts writes again automatically"
        ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use gabion_raft::space::DiskSpace;

    fn said(level: Level) -> Voter {
        Voter::Said(DiskSpace {
            level,
            free: 3 << 20,
            needed: 160 << 20,
            dir: "/var/lib/m2".into(),
        })
    }

    #[test]
    fn the_refusal_names_master_and_directory() {
        let voters = BTreeMap::from([(1, Voter::Silent), (2, said(Level::Low)), (3, said(Level::Enough))]);
        let error = refusal("cannot upload to /f", &voters);
        assert_eq!((error.code, error.code.exit_code()), (ErrorCode::NoSpace, 9));
        let report = error.report();
        for part in [
            "cannot upload to /f",
            "m2",
            "/var/lib/m2",
            "3 MiB free",
            "160 MiB is required",
            "free up disk space",
        ] {
            assert!(report.contains(part), "{part}: {report}");
        }
    }

    #[test]
    fn a_restart_does_not_count_as_a_full_disk() {
        let seconds = Duration::from_secs;
        let mut heard = LastAnswers {
            since: seconds(100),
            voters: BTreeMap::new(),
        };
        let mut hear = |voter: Voter, at| heard.merge(BTreeMap::from([(2, voter)]), seconds(at))[&2].clone();
        assert_eq!(hear(Voter::Silent, 101), Voter::Unknown);
        assert_eq!(hear(said(Level::Enough), 102), said(Level::Enough));
        assert_eq!(hear(Voter::Silent, 111), said(Level::Enough));
        assert_eq!(hear(Voter::Silent, 113), Voter::Silent);
        assert_eq!(hear(said(Level::Low), 114), said(Level::Low));
    }
}
