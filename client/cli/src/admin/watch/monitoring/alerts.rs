//! Prometheus' alert rules.
//!
//! What the leader can see, it judges itself, and the rule only passes its finding on: so alerts respect maintenance, mutes and
//! the masters' thresholds, and agree with `gabion admin health`. The other rules are for what no leader can report.

use gabion_protocol::health::{Check, Severity, checks};
use serde_json::json;

struct Alert {
    name: &'static str,
    /// When it is pending. `$job` stands for the selector of the cluster.
    query: String,
    /// How long it is pending before it fires.
    minutes: u32,
    severity: Severity,
    summary: &'static str,
    description: String,
    /// The finding that it stands for.
    code: Option<&'static str>,
}

impl Alert {
    fn of_finding(name: &'static str, check: &Check, minutes: u32) -> Self {
        Self {
            name,
            query: findings(&format!("code=\"{}\"", check.code)),
            minutes,
            severity: check.severity,
            summary: check.when,
            description: format!("{} {} See `gabion admin health --detail`.", check.meaning, check.advice),
            code: Some(check.code),
        }
    }

    fn warning(name: &'static str, query: &str, minutes: u32, summary: &'static str, description: &str) -> Self {
        Self {
            name,
            query: query.to_owned(),
            minutes,
            severity: Severity::Warning,
            summary,
            description: description.to_owned(),
            code: None,
        }
    }

    fn to_yaml(&self, job: &str) -> String {
        format!(
            "      - alert: Gabion{}
        expr: '{}'
        for: {}m
        labels:
          severity: {}
        annotations:
          summary: {}
          description: {}
",
            self.name,
            self.query.replace("$job", &format!("job=\"{job}\"")),
            self.minutes,
            if self.severity == Severity::Error {
                "critical"
            } else {
                "warning"
            },
            json!(self.summary),
            json!(self.description),
        )
    }
}

/// Returns the query for the findings that `selector` chooses. It looks back a minute, so that a change of the leader does not
/// end the alert.
fn findings(selector: &str) -> String {
    format!("max by (job, code) (max_over_time(gabion_health{{$job, {selector}}}[1m])) == 1")
}

fn specific_alerts() -> Vec<Alert> {
    vec![
        Alert {
            query: "max by (job) (gabion_raft_leading{$job}) < 1 or absent(gabion_raft_leading{$job})".to_owned(),
            summary: "The masters have no leader, or Prometheus cannot reach the leader.",
            ..Alert::of_finding("NoLeader", &checks::NO_LEADER, 1)
        },
        Alert::of_finding("ChunksMissing", &checks::CHUNKS_MISSING, 2),
        Alert::of_finding("MasterDown", &checks::MASTER_DOWN, 5),
        Alert::of_finding("ServerLost", &checks::SERVER_LOST, 15),
        Alert::of_finding("DiskFailed", &checks::DISK_FAILED, 2),
        Alert::of_finding("RepairStuck", &checks::REPAIR_STUCK, 15),
        Alert::of_finding("SpaceLow", &checks::SPACE_LOW, 15),
        Alert {
            // Earlier than the finding: masters' disks fill at the same pace, and writes are refused when most are low.
            query: "gabion_master_disk_free_bytes{$job} < 2 * gabion_master_disk_needed_bytes{$job}".to_owned(),
            summary: "The disk of {{ $labels.server }} is nearly full.",
            ..Alert::of_finding("MasterDiskLow", &checks::MASTER_DISK_LOW, 5)
        },
        Alert::warning(
            "MasterBehind",
            // In time, not in entries, whose number depends on the load.
            "gabion_raft_applied_index{$job} < on (job) group_left max by (job) (gabion_raft_applied_index{$job} offset 2m)",
            5,
            "{{ $labels.server }} is more than two minutes behind the other masters.",
            "It cannot take over if another master fails. Check its disk and its network connection to the leader.",
        ),
        Alert::warning(
            "LeaderChanges",
            // A rolling restart of three masters takes up to three.
            "max by (job) (increase(gabion_raft_leader_changes_total{$job}[15m])) >= 4",
            1,
            "The leader has changed at least four times in 15 minutes.",
            "Each change of leader stalls clients. Check the masters' disks and memory, and the network between them.",
        ),
        Alert::warning(
            "LogSlow",
            "histogram_quantile(0.99, rate(gabion_raft_sync_duration_seconds_bucket{$job}[5m])) > 0.1",
            10,
            "The 99th percentile of the Raft log sync time on {{ $labels.server }} is above 0.1 s.",
            "Every metadata change waits for these syncs. Put the master's directory on a dedicated SSD.",
        ),
        Alert::warning(
            "CertificateExpiring",
            // Later than the warning in the log, because ACME clients only renew a certificate with 30 days left.
            "gabion_http_certificate_expiry_timestamp_seconds{$job} - time() < 14 * 86400",
            15,
            "The HTTPS certificate of {{ $labels.server }} expires in less than 14 days.",
            "Replace the files in its `http_certificate` and `http_private_key` settings. If you have already done so, \
             the server's log explains why it rejected them.",
        ),
        Alert::warning(
            "ScrapeFailed",
            "up{$job} == 0 unless on (job) (gabion_chunkservers{$job, state!=\"alive\"} > 0 \
             or gabion_health{$job, code=\"MASTER_DOWN\"} == 1)",
            15,
            "Prometheus cannot scrape {{ $labels.server }}.",
            "If the server is running, check its `http` and `http_token_file` settings, and its certificate if it has one. \
             If it was removed, run `gabion admin monitoring` again.",
        ),
    ]
}

/// Returns the file of rules for the cluster that `job` scrapes.
pub(super) fn rules(job: &str) -> String {
    let mut alerts = specific_alerts();
    let covered = alerts
        .iter()
        .filter_map(|alert| alert.code)
        .collect::<Vec<_>>()
        .join("|");
    // These two cover all other findings, also those of later releases.
    for (name, severity, minutes) in [
        ("HealthError", Severity::Error, 5),
        ("HealthWarning", Severity::Warning, 15),
    ] {
        alerts.push(Alert {
            name,
            query: findings(&format!("severity=\"{}\", code!~\"{covered}\"", severity.name())),
            minutes,
            severity,
            summary: "The health finding {{ $labels.code }} is active.",
            description: "Run `gabion admin health --detail` for an explanation and the next steps.".to_owned(),
            code: None,
        });
    }
    let rules: String = alerts.iter().map(|alert| alert.to_yaml(job)).collect();
    format!(
        "# Written by `gabion admin monitoring`.\ngroups:\n  - name: \"{job}\"\n    interval: 15s\n    rules:\n{rules}"
    )
}
