//! The additions to the module `health`: new checks, and the facts from which they are derived.

use std::time::Duration;

use gabion_client::health::{
    self, AccessFacts, Check, ErasureFacts, Finding, Observations, Overview, RecoveryFacts, Subjects, Thresholds,
    checks,
};
use gabion_client::{DefaultAccess, ServerId, TlsMode};

fields!(AccessFacts {
    confined_keys: u64,
    default: DefaultAccess,
    tls: TlsMode
});
whole!(ErasureFacts { crowded: u64, problems: Vec<String> });
whole!(Observations {
    unreachable: Subjects,
    refused: Subjects,
    split_masters: Subjects,
    unused_masters: Subjects,
    retired: Vec<(String, ServerId)>,
});
whole!(RecoveryFacts { overruled: Option<(u64, u64)>, is_restore_open: bool, overdue_backup: Option<Duration> });
const _: fn(Subjects) -> Vec<(String, String)> = |subjects| subjects;

calls!(AccessFacts {
    fn finding(this: &AccessFacts) -> Option<Finding>;
});

calls!(ErasureFacts {
    fn findings(this: &ErasureFacts) -> Vec<Finding>;
});

calls!(RecoveryFacts {
    fn findings(this: &RecoveryFacts) -> Vec<Finding>;
});

calls!(health {
    fn describe_overruled(own: u64, theirs: u64) -> String;
    fn findings_with(
        overview: &Overview,
        observations: &Observations,
        thresholds: &Thresholds,
        age: impl FnMut(&str) -> Duration,
    ) -> Vec<Finding>;
});

// The name of the second argument's type is not exported.
const _: fn(u32) -> Option<Finding> = |level| health::lock_scope_finding(level, None);

/// Each new check, with the code by which scripts and alerts know it.
pub const CODES: [(Check, &str); 12] = [
    (checks::MASTERS_BEHIND, "MASTERS_BEHIND"),
    (checks::MASTERS_SPLIT, "MASTERS_SPLIT"),
    (checks::ADDRESS_UNREACHABLE, "ADDRESS_UNREACHABLE"),
    (checks::SERVER_REFUSED, "SERVER_REFUSED"),
    (checks::MASTER_UNUSED, "MASTER_UNUSED"),
    (checks::DISK_SHARED, "DISK_SHARED"),
    (checks::STRIPES_CROWDED, "STRIPES_CROWDED"),
    (checks::ENCODING_STUCK, "ENCODING_STUCK"),
    (checks::RESTORE_OPEN, "RESTORE_OPEN"),
    (checks::BACKUP_OLD, "BACKUP_OLD"),
    (checks::GRANTS_UNPROTECTED, "GRANTS_UNPROTECTED"),
    (checks::LOCKS_LOCAL, "LOCKS_LOCAL"),
];
