//! The checks about backups and restores. They need facts that an overview does not contain.

use std::time::Duration;

use super::checks::{BACKUP_OLD, MASTERS_BEHIND, RESTORE_OPEN};
use super::rules::finding;
use crate::ids::Timeline;
use crate::messages::master::Finding;
use crate::text::rough_span;

/// What the leader knows about backups and restores.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct RecoveryFacts {
    /// The leader's Raft term and the higher one that most chunkservers have obeyed, if they have.
    pub overruled: Option<(u64, u64)>,
    /// Whether the last restore has not been finished yet.
    pub is_restore_open: bool,
    /// The age of the last backup, if it is above the limit.
    pub overdue_backup: Option<Duration>,
}

impl RecoveryFacts {
    /// Returns the findings that follow from the facts.
    #[must_use]
    pub fn findings(&self) -> Vec<Finding> {
        let behind = self.overruled.and_then(|(own, theirs)| {
            let summary = describe_overruled(own, theirs);
            finding(&MASTERS_BEHIND, 1, summary, Vec::new(), "admin inventory status")
        });
        let open = "the masters were restored; no space will be freed until you finish the restore".to_owned();
        let open = finding(
            &RESTORE_OPEN,
            self.is_restore_open.into(),
            open,
            Vec::new(),
            "admin restore status",
        );
        let old = self.overdue_backup.and_then(|age| {
            let summary = format!("the last backup was created {} ago", rough_span(age));
            finding(&BACKUP_OLD, 1, summary, Vec::new(), "admin backup create --help")
        });
        [behind, open, old].into_iter().flatten().collect()
    }
}

/// Says what it means that chunkservers have obeyed a leader of the term `theirs`, although the leader has the term `own`.
#[must_use]
pub fn describe_overruled(own: u64, theirs: u64) -> String {
    let timeline = Timeline::of_number(theirs);
    if timeline > Timeline::of_number(own) {
        format!(
            "a restore has replaced these masters, and the chunkservers follow the restored masters (the value for \
             `--after-timeline` is {timeline})"
        )
    } else {
        format!(
            "the masters are running on old copies of their directories: they are in Raft term {own}, but the \
             chunkservers have seen term {theirs}"
        )
    }
}
