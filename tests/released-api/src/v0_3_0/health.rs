//! The additions to the module `health`: new checks, and the facts from which they are derived.

use std::fmt::Debug;
use std::time::Duration;

use gabion_client::health::{self, Check, FailureLog, Finding, MasterFacts, NetworkProblem, Overview, Subjects};

use crate::any;

calls!(health {
    fn network_findings(problems: &[NetworkProblem]) -> Vec<Finding>;
});

calls!(FailureLog {
    fn findings(this: &mut FailureLog, overview: &Overview, now: Duration) -> Vec<Finding>;
});

fields!(MasterFacts {
    are_clients_suspended: bool,
    orphaned_keys: Vec<String>,
    overdue_schedules: u64,
    failing_workers: Subjects,
    unencrypted: Subjects,
    chunks_in_one_rack: u64,
    uncounted_losses: Vec<String>,
    configured_masters: usize,
    late_mirrors: Subjects,
});
calls!(MasterFacts {
    fn findings(this: MasterFacts, overview: &Overview) -> Vec<Finding>;
});

whole!(NetworkProblem { host: String, is_client: bool, fault: _, peers: Vec<String> });

implements!([Clone + Debug + Default + Eq + Send + Sync + Unpin] for MasterFacts);
implements!([Clone + Debug + Eq + Send + Sync + Unpin] for NetworkProblem);
implements!([Debug + Default + Send + Sync + Unpin] for FailureLog);

// The name of the report's type is not exported.
const _: fn(&mut FailureLog) = |log| FailureLog::record(log, "key", any(), Duration::ZERO);

/// Each new check, with the code by which scripts and alerts know it.
pub const CODES: [(Check, &str); 16] = [
    (health::checks::CHUNKS_ONE_RACK, "CHUNKS_ONE_RACK"),
    (health::checks::CLIENTS_SUSPENDED, "CLIENTS_SUSPENDED"),
    (health::checks::CLIENT_NETWORK, "CLIENT_NETWORK"),
    (health::checks::CONNECTIONS_LOST, "CONNECTIONS_LOST"),
    (health::checks::COUNTS_OUTDATED, "COUNTS_OUTDATED"),
    (health::checks::DISK_NOT_ENCRYPTED, "DISK_NOT_ENCRYPTED"),
    (health::checks::GRANTS_ORPHANED, "GRANTS_ORPHANED"),
    (health::checks::MIRROR_BEHIND, "MIRROR_BEHIND"),
    (health::checks::PACKET_LOSS, "PACKET_LOSS"),
    (health::checks::PATH_BROKEN, "PATH_BROKEN"),
    (health::checks::READS_FAILING, "READS_FAILING"),
    (health::checks::SERVER_SLOW, "SERVER_SLOW"),
    (health::checks::SNAPSHOT_OVERDUE, "SNAPSHOT_OVERDUE"),
    (health::checks::TOO_FEW_MASTERS, "TOO_FEW_MASTERS"),
    (health::checks::WORKER_FAILING, "WORKER_FAILING"),
    (health::checks::WRITES_FAILING, "WRITES_FAILING"),
];
