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
    /// How long its finding is only a note: a fault that a restart or repair fixes in that time should not wake anyone.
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
        "The cluster has no leader.",
        "Files cannot be opened or changed. Transfers wait for a new leader, and no data is lost.",
        "Start masters until a majority of them are running and can reach each other. If too many are permanently \
         lost, use `gabion-master restore` to restore the cluster from a surviving master or a backup.";
    MASTERS_BEHIND: Error, exit 7, grace 0,
        "Most chunkservers have seen a newer leader than these masters know about.",
        "The masters are running on outdated metadata. Either they were started on old copies of their directories, \
         or a restore has replaced them. They refuse all changes, and nothing is deleted.",
        "Stop these masters, and start the masters that have the newest directories. If those directories are lost, \
         run `gabion-master restore` on one of the old copies. Do not do that if a restored cluster is already \
         running. If this finding comes from the master that you have just restored, an incorrect system clock has \
         made the restore appear older than a previous restore. In that case, restore again, and pass the number shown \
         in the finding to `--after-timeline`. See docs/recover/disasters.md for the steps.";
    CHUNKS_MISSING: Error, exit 7, grace 0,
        "A chunk has no good replica, or its only good replicas are on lost chunkservers.",
        "Parts of some files cannot be read.",
        "Start the chunkservers that are down, with all their disks mounted. Do not remove or wipe any of them. If \
         the masters were restored, `gabion admin restore status` lists the affected files, and you may need `gabion \
         admin salvage` to recover them before you finish the restore.";
    CHUNKS_FORGOTTEN: Error, exit 7, grace 0,
        "Chunkservers hold chunks that these masters never allocated.",
        "The masters are running on old copies of their directories. Files written after those copies were made are \
         missing, but their chunks are kept.",
        "Restart the masters with the most recent copies of their directories. If those directories are lost, run \
         `gabion-master restore` on one of the old copies. See docs/recover/disasters.md for the steps.";
    MASTERS_SPLIT: Error, exit 7, grace 0,
        "A master listed in a server's configuration belongs to a separate cluster that uses the same key.",
        "There are two separate namespaces. Each client sees the files of whichever master it reaches first.",
        "Download any files that you need from the unwanted cluster, and stop its masters. Then start them with \
         empty directories, unused ids and `join = true`, and add them to this cluster with `gabion admin raft add`.";
    CLIENTS_SUSPENDED: Error, exit 5, grace 0,
        "The masters were restored, and `gabion admin key resume` has not been run yet.",
        "Only the commands of operators work, because the restore may have undone changes that closed access.",
        "Repeat any changes to grants, revocations and S3 access that the restore has undone. Then run `gabion \
         admin key resume`.";
    MASTERS_FULL: Error, exit 9, grace 0,
        "Too few masters have enough free disk space to form a majority.",
        "Files and directories cannot be created. You can still read and remove files.",
        "Free up space on the disks that hold those masters' directories. The cluster then accepts writes again \
         automatically.";
    SPACE_FULL: Error, exit 9, grace 0,
        "Too few chunkservers have space for another chunk.",
        "Uploads fail. You can still read and remove files.",
        "Remove files and snapshots and then empty the trash, or add disks or chunkservers.";
    TOO_FEW_SERVERS: Error, exit 5, grace 5,
        "Too few chunkservers are alive and in service. A write needs two chunkservers, or one if the default \
         replica count is 1.",
        "Uploads fail.",
        "Start or add chunkservers, cancel a drain, or take a chunkserver out of maintenance.";
    MASTER_REFUSED: Error, exit 5, grace 0,
        "A master is rejected by its peers because its directory does not match their records.",
        "That master cannot vote. Its directory has been emptied or replaced by an older copy, or two processes are \
         using it.",
        "If the master's disk is not mounted, mount it and restart the master. Otherwise, replace the master by \
         running `gabion admin raft add` with `--replaces`.";
    ADDRESS_UNREACHABLE: Error, exit 5, grace 0,
        "A chunkserver or master is running, but the leader cannot connect to the address that it advertises to \
         clients.",
        "Clients probably cannot reach that server either. An unreachable chunkserver gets new chunks only as a last \
         resort.",
        "Open the port in the firewall, or correct the advertised address.";
    SERVER_REFUSED: Warning, exit EXIT_WARNING, grace 0,
        "The masters refuse to register a chunkserver, because it is a clone of a running one, its name is already \
         in use, or its disks do not seem to be mounted.",
        "The refused chunkserver serves no data.",
        "Depending on the reason in the details, stop the clone, give the chunkserver its own \
         name, or mount its disks and restart it.";
    MASTER_UNUSED: Warning, exit EXIT_WARNING, grace 30,
        "A master listed in a server's configuration is running, but is not a member of the cluster.",
        "That master holds no metadata and cannot vote, so the cluster tolerates fewer failures than you may expect.",
        "Add the master with `gabion admin raft add`, or stop it.";
    MASTER_DOWN: Warning, exit EXIT_WARNING, grace 30,
        "A master is not responding.",
        "The cluster needs a majority of its masters to be running. A three-master cluster cannot tolerate losing a \
         second master.",
        "If the master has stopped, start it. If it is running, make sure that the other masters can reach its Raft \
         port. If its directory is lost and the cluster still has a leader, replace the master by \
         running `gabion admin raft add` with `--replaces`.";
    SERVER_LOST: Warning, exit EXIT_WARNING, grace 0,
        "A chunkserver has not sent a heartbeat for longer than `timing.lost`, and is not in maintenance.",
        "The chunkserver's replicas are unavailable. Its chunks are re-replicated if there are enough other \
         chunkservers.",
        "Start the chunkserver. If it is permanently gone and no chunks are missing, remove it with `gabion admin \
         server remove`.";
    DISK_FAILED: Warning, exit EXIT_WARNING, grace 0,
        "A chunkserver's disk is failing or out of service.",
        "The disk gets no new chunks, and its chunks are re-replicated to other chunkservers.",
        "Remount or replace the disk, and then restart its chunkserver.";
    DISK_SLOW: Warning, exit EXIT_WARNING, grace 0,
        "A chunkserver's disk takes over four times as long as other disks of its kind for the same work.",
        "The disk may be about to fail. Reads and new chunks avoid it, unless that would cost a replica or break the rack \
         rules. Its replicas stay where they are.",
        "Check the disk with `smartctl` and in the kernel's log, and look for other programs that use it. To replace it, \
         run `gabion admin disk drain`.";
    DISK_SHARED: Warning, exit EXIT_WARNING, grace 0,
        "Several of a chunkserver's directories are on the same file system, or several chunkservers use the same disk.",
        "A disk may not be mounted where you expect it. Replicas on a shared disk are lost together.",
        "Mount the missing disk, or drain one of the directories or chunkservers. If they are meant to share it, set \
         `allow_shared_disks = true`.";
    PATH_BROKEN: Warning, exit EXIT_WARNING, grace 0,
        "Running servers cannot connect to each other or exchange large packets, or several client machines cannot \
         reach the same server. The finding names that server, or both ends of a single broken path.",
        "Writes, reads and repair avoid the broken paths where they can. The cluster tolerates fewer further failures.",
        "Check the firewalls, routes and MTU between the hosts that the details name.";
    PACKET_LOSS: Warning, exit EXIT_WARNING, grace 0,
        "A server, or the path between two servers, keeps losing packets.",
        "Transfers over these paths are slow, so other chunkservers are preferred.",
        "Check the cable, the network card and the switch port for errors, and the links for overload.";
    WRITES_FAILING: Warning, exit EXIT_WARNING, grace 0,
        "At least three writes have failed or stalled within 15 minutes, the last one within 30 seconds, and no other \
         finding explains why. Refusals such as an exceeded quota or a denied path do not count.",
        "Some clients cannot store data.",
        "The details show the errors, and the keys and chunkservers involved. Check the \
         logs and disks of those chunkservers, and the network between them and the clients.";
    READS_FAILING: Warning, exit EXIT_WARNING, grace 0,
        "At least three reads have failed or stalled within 15 minutes, the last one within 30 seconds, and no other \
         finding explains why. Refusals such as a missing file or a denied path do not count.",
        "Some clients cannot read data.",
        "The details show the errors, and the keys and chunkservers involved. Check the \
         logs and disks of those chunkservers, and the network between them and the clients.";
    WORKER_FAILING: Warning, exit EXIT_WARNING, grace 0,
        "A background worker on the leader, such as repair or compaction, has been failing for 30 seconds, or has \
         been stuck in one round of its work for two minutes. Elections, timeouts and a lack of space do not count as \
         failures.",
        "That work makes no progress. The finding ends when the worker has run for 10 seconds without failing.",
        "The details show the error. Check the leader's log and disk. If another master \
         fails in the same way after `gabion admin raft transfer-leader`, report a bug.";
    CLOCK_WRONG: Warning, exit EXIT_WARNING, grace 0,
        "The clock of a master, a chunkserver, a mount, an S3 gateway or a web console is more than an hour away from that of \
         most servers.",
        "Files and log lines get wrong times, and a gateway refuses signed requests. Nothing expires early.",
        "Set the clock, and run a time service such as chrony on that machine. The finding ends within three minutes.";
    TOO_FEW_MASTERS: Warning, exit EXIT_WARNING, grace 0,
        "The cluster has fewer than three masters, and fewer than the leader's `members` setting lists. After a \
         restore, the chunkservers' `masters` settings count too.",
        "The cluster stops if one master fails. With a single master, all metadata is on one disk.",
        "Add masters with `gabion admin raft add`. If you want no more masters, remove the others from the \
         configuration files and restart the servers.";
    CHUNKS_LAST_REPLICA: Warning, exit EXIT_WARNING, grace 60,
        "A chunk that should have several replicas has only one left.",
        "One more failure could cause data loss. Such chunks are repaired first.",
        "Start the chunkservers that are down, and do not stop any others.";
    REPAIR_STUCK: Warning, exit EXIT_WARNING, grace 0,
        "Chunks are waiting to be repaired or moved by a drain, but no replica has been created for 10 minutes.",
        "Chunks stay under-replicated, or the drain never finishes.",
        "If the finding says that repair needs more chunkservers or free space, add them. Otherwise, check the \
         leader's log.";
    CHUNKS_UNDER: Warning, exit EXIT_WARNING, grace 10 * 60,
        "Some chunks have fewer replicas than they should.",
        "These chunks are still readable, but they tolerate fewer failures until they are repaired.",
        "Wait for repair to finish. If the finding says that repair needs more chunkservers or free space, start or \
         add chunkservers.";
    CHUNKS_ONE_RACK: Warning, exit EXIT_WARNING, grace 0,
        "Some chunks have all their replicas in one rack, although the cluster has chunkservers in other racks.",
        "These chunks cannot be read while that rack is down. Repair moves one replica of each to another rack.",
        "Wait for repair to finish. If the number does not fall, add space in the other racks, or check the `rack` \
         setting of each chunkserver.";
    STRIPES_CROWDED: Warning, exit EXIT_WARNING, grace 0,
        "Some erasure-coded chunks have two shards on one chunkserver, or more shards in one rack than they can lose.",
        "These chunks are still readable, but they survive fewer failures of chunkservers or racks than their scheme \
         promises.",
        "Start or add chunkservers, in other racks if necessary. Repair then moves the shards apart.";
    ENCODING_STUCK: Warning, exit EXIT_WARNING, grace 0,
        "An erasure-coding policy does not fit the cluster, or a new stripe has failed its check within the last \
         hour.",
        "The affected chunks keep their replicas, so they are safe but save no space.",
        "Add chunkservers or choose a narrower scheme. If checks keep failing, test the memory and disks of the \
         chunkservers that the finding names.";
    REPLICAS_DAMAGED: Warning, exit EXIT_WARNING, grace 0,
        "A chunkserver has confirmed that some of its replicas are damaged or missing.",
        "Clients read from other replicas, and repair replaces the damaged ones.",
        "If this keeps happening on the same disk, drain the disk with `gabion admin disk drain` and replace it.";
    COUNTS_OUTDATED: Warning, exit EXIT_WARNING, grace 0,
        "Replicas have been lost, for example with a replaced disk, and the masters have not yet counted the affected \
         chunks.",
        "Some chunks have fewer replicas than the status shows.",
        "Wait with `gabion admin health --wait 1h` before you stop another chunkserver or replace another disk.";
    MASTER_DISK_LOW: Warning, exit EXIT_WARNING, grace 0,
        "A master's disk is nearly full, but a majority of the masters still have enough space.",
        "That master will stop if its disk fills up. If a majority of the masters run low on space, files cannot be \
         created.",
        "Free up space on the disk that holds the master's directory.";
    SPACE_LOW: Warning, exit EXIT_WARNING, grace 0,
        "One of the following is true: free space is below `health.free_percent`, the cluster will be full in less \
         than 7 days at last week's growth rate, or so many chunkservers are full that new chunks are \
         under-replicated.",
        "If space runs out, repairs will fail first, and then uploads.",
        "Add disks or chunkservers, or remove files and snapshots and then empty the trash.";
    INVENTORY_STOPPED: Warning, exit EXIT_WARNING, grace 0,
        "A chunkserver holds an unusually large number of replicas that the masters have no record of.",
        "These replicas are not deleted, because the masters' metadata may be out of date.",
        "Find out where the replicas came from. If they are safe to delete, run `gabion admin inventory accept`.";
    RESTORE_OPEN: Warning, exit EXIT_WARNING, grace 0,
        "The masters were restored, but `gabion admin restore finish` has not been run yet.",
        "The cluster is working, but it does not delete any chunks, so removing files does not free space. Schedules take \
         no snapshots.",
        "Check for missing files, salvage the files that were written after the backup, and then run `gabion admin \
         restore finish`.";
    BACKUP_OLD: Warning, exit EXIT_WARNING, grace 0,
        "The last backup is older than `health.backup_age`, or the cluster has run for that long and was never backed up.",
        "If you lose the masters, all changes that are in no backup will be lost or will have to be salvaged.",
        "Run `gabion admin backup create`. Then schedule it, or find out why your scheduled backup did not succeed.";
    LIMIT_NEAR: Warning, exit EXIT_WARNING, grace 0,
        "The cluster has nine tenths of the manual snapshots or mirrors that it can have.",
        "At the limit, no key can add another one. Scheduled snapshots are not affected.",
        "Find their directories with `gabion snapshot list` or `gabion mirror status`, and remove those that are no \
         longer needed. A job that keeps taking snapshots should use a schedule, which also removes them.";
    SNAPSHOT_OVERDUE: Warning, exit EXIT_WARNING, grace 0,
        "A scheduled snapshot is more than five minutes late.",
        "No snapshot protects the recent changes in that directory.",
        "Find the directory with `gabion snapshot schedule list`. The finding WORKER_FAILING gives the cause, such as a \
         mount whose queued changes cannot be stored.";
    SCHEDULE_DISPLACED: Warning, exit EXIT_WARNING, grace 0,
        "A directory with a snapshot schedule has moved, and a directory without a schedule has taken its path.",
        "The schedule has stayed with the old directory, so it does not protect the files at that path.",
        "Find the paths with `gabion snapshot schedule list`, and give the new directory a schedule. If it needs none, set \
         the old directory's schedule again, or clear it.";
    STORAGE_MISPLACED: Warning, exit EXIT_WARNING, grace 600,
        "Some replicas are in the wrong storage class, because too few chunkservers or racks have room in the right one.",
        "No data is at risk. Files that belong on SSDs are slower, and files that belong on hard disks take space on SSDs.",
        "Compare `gabion storage status` with `gabion df`. Add disks of the class that is full, or change the policies with \
         `gabion storage set`.";
    MIRROR_BEHIND: Warning, exit EXIT_WARNING, grace 0,
        "The newest state that both ends of a mirror have is older than the mirror's maximum lag. Both clusters report this.",
        "If you lose the source, you lose all changes since then. The source also keeps deleted data for the mirror.",
        "Check that `gabion mirror run` is running at the target, and read its log. After a promotion, run `gabion mirror \
         failback` at the former source. If the mirror is no longer needed, run `gabion mirror remove`.";
    MIRROR_FAILING: Warning, exit EXIT_WARNING, grace 0,
        "The last round of a mirror has failed. The source reports this too, if the mirror's process can reach it.",
        "The copy is falling behind, or has damaged files that cannot be repaired.",
        "Read the error with `gabion mirror status`, and remove its cause. The next successful round ends the finding.";
    MIRROR_SPLIT: Warning, exit EXIT_WARNING, grace 0,
        "Both ends of a mirror are writable, because the target was promoted and the former source has returned.",
        "The sites diverge. A failback moves the changes at the former source to a snapshot, and does not merge them.",
        "Keep clients away from the former source, and run `gabion mirror failback` there.";
    MIRROR_DISPLACED: Warning, exit EXIT_WARNING, grace 0,
        "The directory of a mirror has moved, and a directory without a mirror has taken its path. The target learns \
         this with the next round. If the mirror's key has no grant on the new path, it reports MIRROR_FAILING instead.",
        "The mirror has stayed with the old directory, so the files at that path have no copy.",
        "Find the paths with `gabion mirror status`. To mirror the new directory, remove the mirror and create it again \
         with `--adopt`. To keep the old one, run `gabion mirror set NAME --accept-move` where it has moved.";
    GRANTS_UNPROTECTED: Warning, exit EXIT_WARNING, grace 0,
        "Client keys without a grant can access everything, or TLS is not required. Clusters from before release 0.5.0 begin \
         like this.",
        "Anyone who has a client key, or who can intercept a connection without TLS, can read and change every file.",
        "Grant every client key its directories. Then run `gabion admin key default none --apply` and `gabion admin tls \
         require --apply`. To keep the cluster open, set `cluster.default_access` or `cluster.tls` in the masters' \
         configuration.";
    DISK_NOT_ENCRYPTED: Warning, exit EXIT_WARNING, grace 0,
        "`cluster.encrypted_disks` is `expected`, but a master or chunkserver has a disk that is not known to be \
         encrypted.",
        "Anyone who gets that disk may be able to read it. S3 gateways refuse requests that ask for encryption.",
        "Replace the disk with an encrypted one. If it is encrypted by other means than dm-crypt, set \
         `assume_encrypted = true` on its server. See docs/operate/encryption.md for the steps.";
    GRANTS_ORPHANED: Warning, exit EXIT_WARNING, grace 0,
        "A key has a grant on a directory that was renamed or removed.",
        "The grant is suspended until that directory is back at its path. It does not apply to another directory there, unless an \
         upgrade from 0.4.0 is unfinished. A grant of its history stays suspended until you repeat it with `--history`.",
        "Find the grant with `gabion admin key list`. Restore the directory, withdraw the grant, or grant the path again to give \
         access to its present directory.";
    SCRUB_LATE: Warning, exit EXIT_WARNING, grace 0,
        "A chunkserver has not completed a scrub pass within `health.scrub_age`.",
        "Damaged replicas on its disks may go unnoticed.",
        "Raise that chunkserver's `scrub_rate`, or start a pass with `gabion admin scrub start`.";
    UPGRADE_OPEN: Warning, exit EXIT_WARNING, grace 7 * 24 * 60 * 60,
        "A master runs a release that supports a higher feature level than the cluster uses.",
        "The features of the new release are not available yet.",
        "Install the new release on all masters and chunkservers, and then run `gabion admin upgrade finish`.";
    SERVER_SUSPECT: Note, exit 0, grace 0,
        "A chunkserver has not sent a heartbeat for longer than `timing.suspect`, and is not in maintenance.",
        "The chunkserver gets no new chunks. Its replicas still count as available.",
        "No action is needed if the chunkserver is restarting. Otherwise, check its process and its network \
         connection.";
    SERVER_SLOW: Note, exit 0, grace 0,
        "A server's network carries less than 20 Mbit/s, or one server is more than 100 ms away from the others.",
        "Other chunkservers are preferred, as far as the rack rules allow.",
        "Unless you expect this, check the speed that the server's port has negotiated, its routes, and its other traffic.";
    CONNECTIONS_LOST: Note, exit 0, grace 0,
        "A server's connections to several others broke, and have been replaced within the last 10 seconds.",
        "Requests were delayed briefly. The server may have restarted, or its address may have changed.",
        "If this keeps happening, look for a firewall that forgets connections, or for an unstable link.";
    CLIENT_NETWORK: Note, exit 0, grace 0,
        "A client machine has broken, lossy or slow paths to servers, and no finding about a server explains them.",
        "Only that machine is affected. It avoids the servers that it cannot reach.",
        "Check the network and firewall of that machine. The details name the servers.";
    TRASH_GIVEN_UP: Note, exit 0, grace 0,
        "Space was lacking, so the masters have deleted entries of the trash that would not have expired yet.",
        "Those files cannot be restored. The directories that rewrite the most data lose their entries first.",
        "Run `gabion trash list` to see which directories are affected. To keep everything, add disks or chunkservers.";
    SWITCHED_OFF: Note, exit 0, grace 0,
        "Rebalancing is stopped, a chunkserver is in maintenance, a chunkserver or disk is draining or drained, or a \
         replaced chunkserver has not been removed yet.",
        "This is a reminder that an operator has started a task and has not finished it.",
        "Finish the task, or undo it.";
    LOCKS_LOCAL: Note, exit 0, grace 0,
        "The cluster was upgraded from a release without locks across machines, and `cluster.locks` has not been set.",
        "New mounts share their file locks, but a mount from before the upgrade keeps its locks to itself. Two machines \
         can then hold the same lock.",
        "Upgrade the older mounts, unmount them and mount them again. Then clear this note with \
         `gabion admin config set cluster.locks cluster --apply`.";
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

/// Returns whether `finding` is a note about the network. Such a note may last, and is no reason to delay a rolling restart.
pub(crate) fn is_network_note(finding: &Finding) -> bool {
    [SERVER_SLOW.code, CONNECTIONS_LOST.code, CLIENT_NETWORK.code].contains(&finding.code.as_str())
}

impl Overview {
    /// Returns the exit code of `gabion admin health`: 0 if the health is `ok`, else that of the worst finding.
    #[must_use]
    pub fn exit_code(&self) -> u8 {
        match self.worst() {
            None if self.leader.is_none() => NO_LEADER.exit_code,
            None => 0,
            Some(worst) if worst.severity == Severity::Warning => EXIT_WARNING,
            Some(worst) => worst.check().map_or(1, |check| check.exit_code),
        }
    }

    /// Returns whether the cluster is well and no fault is in its grace period either, so that the next server of a
    /// rolling restart may be stopped. Muted findings, and notes about the network or about what operators have begun, do not
    /// count.
    #[must_use]
    pub fn is_settled(&self) -> bool {
        let meant = [UPGRADE_OPEN.code, SWITCHED_OFF.code, LOCKS_LOCAL.code];
        let is_meant = |finding: &Finding| meant.contains(&finding.code.as_str());
        let is_harmless = |finding: &Finding| finding.is_muted() || is_meant(finding) || is_network_note(finding);
        self.chunks.counted_at_ms.is_some() && self.worst().is_none() && self.findings.iter().all(is_harmless)
    }
}
