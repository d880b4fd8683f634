//! The checks that need what a master knows about keys, workers, counts and configuration files.

use super::checks::*;
use super::observations::Subjects;
use super::rules::{about, finding, shorten};
use crate::messages::master::{Finding, Overview};
use crate::text::{count, size};

/// The fewest masters that tolerate the loss of one.
const TOLERANT: usize = 3;

/// What a master knows besides its overview. Add the facts for a new check here.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct MasterFacts {
    /// Whether a restore has suspended all client keys.
    pub are_clients_suspended: bool,
    /// Whether the cluster should have had its first backup by now.
    pub lacks_first_backup: bool,
    /// The names of the keys that have a grant on a path at which there is no directory. Findings must not contain the paths.
    pub orphaned_keys: Vec<String>,
    /// The number of directories whose scheduled snapshot is overdue.
    pub overdue_schedules: u64,
    /// The background workers that keep failing or are stuck.
    pub failing_workers: Subjects,
    /// The servers and clients whose wall clocks are wrong.
    pub wrong_clocks: Subjects,
    /// The servers with a disk that should be encrypted, but is not known to be.
    pub unencrypted: Subjects,
    /// The number of chunks whose replicas are all in one rack.
    pub chunks_in_one_rack: u64,
    /// One line for each loss of replicas that the counts of the overview do not show yet.
    pub uncounted_losses: Vec<String>,
    /// The number of masters that the configuration files list.
    pub configured_masters: usize,
    /// The mirrors whose lag exceeds its limit.
    pub late_mirrors: Subjects,
    /// The mirrors whose last round has failed.
    pub failing_mirrors: Subjects,
    /// The mirrors whose ends are both writable.
    pub split_mirrors: Subjects,
    /// The mirrors that no longer cover the path of their directory.
    pub displaced_mirrors: Subjects,
    /// The number of schedules that no longer cover the path of their directory.
    pub displaced_schedules: u64,
    /// The bytes of the replicas for which their storage class has no room.
    pub misplaced_bytes: u64,
    /// The disks that are much slower than others of their kind.
    pub slow_disks: Subjects,
    /// The tables of the whole cluster that are nearly full.
    pub full_tables: Subjects,
}

impl MasterFacts {
    /// Returns the findings that follow from the facts.
    #[must_use]
    pub fn findings(self, overview: &Overview) -> Vec<Finding> {
        let (mut found, detail) = (Vec::new(), "admin health --detail");
        let mut add = |check, count, summary: &str, details, command| {
            found.extend(finding(check, count, summary.to_owned(), details, command));
        };
        if self.are_clients_suspended {
            let summary = "the masters were restored; client keys are suspended until you have reviewed their grants \
                           and revocations";
            add(&CLIENTS_SUSPENDED, 1, summary, Vec::new(), "admin key resume");
        }
        if self.lacks_first_backup {
            let summary = "the cluster has never been backed up";
            add(&BACKUP_OLD, 1, summary, Vec::new(), "admin backup create --help");
        }
        let keys = self.orphaned_keys.len() as u64;
        let summary = count(keys, "key") + " with a grant on a directory that no longer exists";
        add(&GRANTS_ORPHANED, keys, &summary, self.orphaned_keys, "admin key list");

        let overdue = self.overdue_schedules;
        let summary = count(overdue, "directory") + " with an overdue snapshot";
        add(
            &SNAPSHOT_OVERDUE,
            overdue,
            &summary,
            Vec::new(),
            "snapshot schedule list",
        );

        let displaced = self.displaced_schedules;
        let summary = count(displaced, "snapshot schedule") + " left behind by a replaced directory";
        add(
            &SCHEDULE_DISPLACED,
            displaced,
            &summary,
            Vec::new(),
            "snapshot schedule list",
        );

        let chunks = self.chunks_in_one_rack;
        let summary = count(chunks, "chunk") + " with all replicas in one rack";
        add(&CHUNKS_ONE_RACK, chunks, &summary, Vec::new(), "admin server list");

        if self.misplaced_bytes > 0 {
            let summary = size(self.misplaced_bytes) + " of replicas cannot move to their storage class";
            add(&STORAGE_MISPLACED, 1, &summary, Vec::new(), "storage status");
        }
        if !self.uncounted_losses.is_empty() {
            let summary = "replicas have been lost; the affected chunks are still being counted";
            add(&COUNTS_OUTDATED, 1, summary, self.uncounted_losses, detail);
        }
        let voters = overview.masters.iter().filter(|master| master.info.voter).count();
        if (1..self.configured_masters.min(TOLERANT)).contains(&voters) {
            let (voters, configured) = (count(voters as u64, "master"), self.configured_masters);
            let summary = format!("the cluster has only {voters}, but its configuration files list {configured}");
            add(&TOO_FEW_MASTERS, 1, &summary, Vec::new(), "admin raft status");
        }
        let words = ("server", "without confirmed disk encryption");
        found.extend(about(&DISK_NOT_ENCRYPTED, words, self.unencrypted, detail));
        found.extend(about(&CLOCK_WRONG, ("clock", "wrong"), self.wrong_clocks, detail));
        found.extend(about(&DISK_SLOW, ("disk", "slow"), self.slow_disks, detail));
        found.extend(about(
            &LIMIT_NEAR,
            ("limit", "nearly reached"),
            self.full_tables,
            detail,
        ));
        let words = ("background worker", &*format!("failing on m{}", overview.made_by));
        found.extend(about(&WORKER_FAILING, words, self.failing_workers, detail));
        for (check, state, mirrors) in [
            (&MIRROR_BEHIND, "behind", self.late_mirrors),
            (&MIRROR_FAILING, "failing", self.failing_mirrors),
            (&MIRROR_SPLIT, "writable at both sites", self.split_mirrors),
            (
                &MIRROR_DISPLACED,
                "left behind by a replaced directory",
                self.displaced_mirrors,
            ),
        ] {
            found.extend(about(check, ("mirror", state), mirrors, "mirror status"));
        }
        found.iter_mut().for_each(shorten);
        found
    }
}
