//! The table of health checks. The manual, `gabion admin health --explain`, the status page and the alerts are made
//! from it.

use std::time::Duration;

use crate::messages::master::{Finding, Overview, Severity};
use crate::text::rough_span;

/// The exit code of `gabion admin health` if the worst finding is a warning.
pub const EXIT_WARNING: u8 = 8;

/// A health check. Its texts are whole sentences, with commands and settings between backticks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Check {
    /// The name that people, scripts and metrics know it by.
    pub code: &'static str,
    /// The severity of its finding after the grace period.
    pub severity: Severity,
    /// The exit code of `gabion admin health` if this is the worst finding: for an error, that of the commands it fails.
    pub exit_code: u8,
    /// How long its finding is only a note: what a restart or repair mends in that time should wake no operator.
    pub grace: Duration,
    /// When the check finds something.
    pub when: &'static str,
    /// What that means for data and users.
    pub meaning: &'static str,
    /// What to do.
    pub advice: &'static str,
}

/// Declares a constant for each check, and the list of all.
macro_rules! checks {
    ($($code:ident: $severity:ident, exit $exit:expr, grace $seconds:expr, $when:literal, $meaning:literal, $advice:literal;)*) => {
        $(
            #[doc = $when]
            pub const $code: Check = Check {
                code: stringify!($code),
                severity: Severity::$severity,
                exit_code: $exit,
                grace: Duration::from_secs($seconds),
                when: $when,
                meaning: $meaning,
                advice: $advice,
            };
        )*

        /// All checks: the worst first, and causes before their effects.
        pub const CHECKS: &[Check] = &[$($code),*];
    };
}

checks! {
    NO_LEADER: Error, exit 5, grace 5,
        "No master leads.",
        "Files can be neither opened nor changed; transfers wait. Nothing is lost.",
        "Start masters until more than half of them run and reach each other. If that many are lost permanently, restore the cluster from a surviving master or a backup: `gabion-master restore`.";
    MASTERS_BEHIND: Error, exit 7, grace 0,
        "Most chunkservers have obeyed a newer leader than these masters know of.",
        "The masters run on old copies of their directories, or a restore has replaced them. They refuse all changes, and nothing is deleted.",
        "Stop these masters, and use the newest ones. If those are lost, continue from the old copy: `gabion-master restore`.";
    CHUNKS_MISSING: Error, exit 7, grace 0,
        "A chunk has no good replica, except on lost chunkservers.",
        "Parts of files cannot be read.",
        "Start the chunkservers that are down, with all their disks. Do not remove or empty any of them.";
    CHUNKS_FORGOTTEN: Error, exit 7, grace 0,
        "Chunkservers hold chunks that these masters never gave out.",
        "The masters run on old copies of their directories, and lack the files written since. Those chunks are kept.",
        "Stop the masters, and start them on their newest directories. If those are lost, continue from the old copy: `gabion-master restore`.";
    MASTERS_SPLIT: Error, exit 7, grace 0,
        "A master named in a server's configuration belongs to a separate cluster that has the same key.",
        "There are two namespaces, and each client sees the one whose master it reaches first.",
        "Stop the masters of the unwanted cluster. Add them to this one with empty directories: `gabion admin raft add`.";
    MASTERS_FULL: Error, exit 9, grace 0,
        "No majority of the masters has enough free disk space.",
        "New files and directories are refused; reading and removing go on.",
        "Free space on the disks of those masters' directories. Writes are then accepted again.";
    SPACE_FULL: Error, exit 9, grace 0,
        "Too few chunkservers have space for another chunk.",
        "Uploads fail; reading and removing go on.",
        "Remove files and snapshots and empty the trash, or add disks or chunkservers.";
    TOO_FEW_SERVERS: Error, exit 5, grace 5,
        "Fewer chunkservers are alive and in service than a write needs: two, or one if files have one replica.",
        "Uploads fail.",
        "Start or add chunkservers, or end a drain or maintenance.";
    MASTER_REFUSED: Error, exit 5, grace 0,
        "The other masters refuse a master's directory.",
        "The directory was emptied, copied back or is used twice. That master has no vote.",
        "If its disk is not mounted, mount it and restart the master. Otherwise replace it: `gabion admin raft add` with `--replaces`.";
    ADDRESS_UNREACHABLE: Error, exit 5, grace 0,
        "A chunkserver or master is running, but the leader cannot connect to the address that it advertises to clients.",
        "Clients cannot use that server. An unreachable chunkserver gets new chunks only as a last resort.",
        "Open the port in the firewall, or correct the advertised address.";
    SERVER_REFUSED: Warning, exit EXIT_WARNING, grace 0,
        "A chunkserver may not register: it is a copy of a running one, its name is in use, or its disks may not be mounted.",
        "That process serves no data.",
        "Stop the copy, or mount the disks and restart the chunkserver. `gabion admin health --detail` gives the reason.";
    MASTER_UNUSED: Warning, exit EXIT_WARNING, grace 30,
        "A master named in a server's configuration is running, but is not a member of the cluster.",
        "It holds no metadata and has no vote, so the cluster survives fewer failures than you may expect.",
        "Add it with `gabion admin raft add`, or stop it.";
    MASTER_DOWN: Warning, exit EXIT_WARNING, grace 30,
        "A master does not answer.",
        "The cluster works only while more than half of its masters do: of three, no other may fail.",
        "Start it. If its directory is lost and the cluster has a leader, replace it: `gabion admin raft add` with `--replaces`.";
    SERVER_LOST: Warning, exit EXIT_WARNING, grace 0,
        "A chunkserver that is not in maintenance has been silent for `timing.lost`.",
        "Its replicas do not count, and are made anew on other chunkservers if there are enough.",
        "Start it. If it is gone for good and no chunks are missing, remove it: `gabion admin server remove`.";
    DISK_FAILED: Warning, exit EXIT_WARNING, grace 0,
        "A chunkserver's disk is failing or out of service.",
        "It gets no new chunks, and its replicas are made anew elsewhere.",
        "Mount the disk again or replace it, then restart its chunkserver.";
    DISK_SHARED: Warning, exit EXIT_WARNING, grace 0,
        "Several directories of a chunkserver are on one file system.",
        "Its space counts once. A disk may not be mounted where you expect it.",
        "Mount the missing disk, or drain one of the directories. If the sharing is intended, set `allow_shared_disks`.";
    CHUNKS_LAST_REPLICA: Warning, exit EXIT_WARNING, grace 60,
        "A chunk that wants several replicas has one.",
        "One more failure can lose data. These chunks are repaired first.",
        "Stop no chunkserver, and start those that are down.";
    REPAIR_STUCK: Warning, exit EXIT_WARNING, grace 0,
        "Repair or a drain has work, and has made no replica for 10 minutes.",
        "Chunks stay short of replicas, or the drain does not end.",
        "Add what the finding says is lacking: chunkservers or space.";
    CHUNKS_UNDER: Warning, exit EXIT_WARNING, grace 10 * 60,
        "Chunks have fewer replicas than wanted.",
        "They can be read, and survive fewer failures until they are repaired.",
        "Wait for repair. If it lacks chunkservers or space, start or add some.";
    REPLICAS_DAMAGED: Warning, exit EXIT_WARNING, grace 0,
        "A chunkserver has confirmed that replicas are damaged or gone.",
        "Readers use other replicas, and repair replaces the damaged ones.",
        "If it recurs on one disk, drain and replace that disk: `gabion admin disk drain`.";
    MASTER_DISK_LOW: Warning, exit EXIT_WARNING, grace 0,
        "A master's disk is nearly full, and a majority has enough space.",
        "That master stops when its disk is full. Without a majority that has space, new files are refused.",
        "Free space on the disk of that master's directory.";
    SPACE_LOW: Warning, exit EXIT_WARNING, grace 0,
        "Less than `health.free_percent` is free, the space lasts less than 7 days at the last week's pace, or new \
         chunks get fewer replicas for lack of space.",
        "Soon there is no space to repair in, and then none for uploads.",
        "Add disks or chunkservers, or remove files and snapshots and empty the trash.";
    INVENTORY_STOPPED: Warning, exit EXIT_WARNING, grace 0,
        "A chunkserver holds unusually many replicas that the masters do not know.",
        "None of them is removed, because the masters may be the ones who are wrong.",
        "Find out where they come from. If they may go: `gabion admin inventory accept`.";
    RESTORE_OPEN: Warning, exit EXIT_WARNING, grace 0,
        "The masters were restored, and the restore has not been finished.",
        "The cluster works, but it deletes no chunks, so removing files frees no space.",
        "Check for missing files, salvage what was written after the backup, and then run `gabion admin restore finish`.";
    BACKUP_OLD: Warning, exit EXIT_WARNING, grace 0,
        "The last backup is older than `health.backup_age`. A cluster that was never backed up has no such finding.",
        "If the masters are lost, the changes since that backup are lost or must be salvaged.",
        "Run `gabion admin backup create`, and find out why the scheduled backup fails.";
    SCRUB_LATE: Warning, exit EXIT_WARNING, grace 0,
        "A chunkserver has not completed a scrub pass for `health.scrub_age`.",
        "Damage on its disks may go unnoticed.",
        "Raise that chunkserver's `scrub_rate`, or begin a pass: `gabion admin scrub start`.";
    UPGRADE_OPEN: Warning, exit EXIT_WARNING, grace 7 * 24 * 60 * 60,
        "A master's release knows a higher feature level than the cluster has.",
        "The features of the new release are not available yet.",
        "Install the new release on all masters and chunkservers, then: `gabion admin upgrade finish`.";
    SERVER_SUSPECT: Note, exit 0, grace 0,
        "A chunkserver that is not in maintenance has been silent for `timing.suspect`.",
        "It gets no new chunks. Its replicas still count.",
        "Nothing, if it is being restarted.";
    SWITCHED_OFF: Note, exit 0, grace 0,
        "Balance is stopped, a chunkserver is in maintenance, a chunkserver or disk is drained, or a replaced chunkserver is not removed yet.",
        "An operator has begun something and means to come back to it.",
        "Finish or undo it.";
}

impl Check {
    /// Returns the check with this code, in capitals or not; `None` if this release has none.
    #[must_use]
    pub fn named(code: &str) -> Option<&'static Self> {
        CHECKS.iter().find(|check| check.code.eq_ignore_ascii_case(code))
    }

    /// Describes the severity together with the grace period: `warning after 30 s`.
    #[must_use]
    pub fn severity_text(&self) -> String {
        if self.grace.is_zero() {
            return self.severity.name().to_owned();
        }
        format!("{} after {}", self.severity.name(), rough_span(self.grace))
    }

    /// Returns all that the table says about the check, as lines of text.
    #[must_use]
    pub fn explain(&self) -> String {
        format!(
            "{}: {}, exit code {}\n  when:  {}\n  means: {}\n  to do: {}\n",
            self.code,
            self.severity_text(),
            self.exit_code,
            self.when,
            self.meaning,
            self.advice
        )
    }
}

impl Finding {
    /// Returns the check that made the finding; `None` if it is one of a newer release.
    #[must_use]
    pub fn check(&self) -> Option<&'static Check> {
        Check::named(&self.code)
    }
}

impl Overview {
    /// Returns the exit code of `gabion admin health`: 0 without warnings and errors, else that of the worst finding.
    #[must_use]
    pub fn exit_code(&self) -> u8 {
        match self.worst() {
            None => 0,
            Some(worst) if worst.severity == Severity::Warning => EXIT_WARNING,
            Some(worst) => worst.check().map_or(1, |check| check.exit_code),
        }
    }

    /// Returns whether the cluster is well and no fault is in its grace period either, so that the next server of a
    /// rolling restart may be stopped. Muted findings, and notes about what operators have begun, do not count.
    #[must_use]
    pub fn is_settled(&self) -> bool {
        let is_meant = |finding: &Finding| [UPGRADE_OPEN.code, SWITCHED_OFF.code].contains(&finding.code.as_str());
        let is_harmless = |finding: &Finding| finding.is_muted() || is_meant(finding);
        self.chunks.counted_at_ms.is_some() && self.worst().is_none() && self.findings.iter().all(is_harmless)
    }
}
