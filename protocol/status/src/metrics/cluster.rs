//! The metrics of the whole cluster, from the leader's overview.

use std::time::Duration;

use gabion_protocol::health::growth::Growth;
use gabion_protocol::health::{CHECKS, Finding, Overview};
use gabion_protocol::limits::REPLICAS_MAX;
use gabion_protocol::messages::master::SpaceBreakdown;
use gabion_protocol::messages::master::mirrors::MirrorState;

use super::scrape::Scrape;

/// Adds what `overview` tells.
pub(crate) fn measure(scrape: &mut Scrape, overview: &Overview) {
    let help = "1 while a health finding is active, past its grace period and not muted";
    let health = scrape.gauge("gabion_health", help);
    for check in CHECKS {
        let counts =
            |found: &Finding| found.code == check.code && found.severity >= check.severity && !found.is_muted();
        let labels = [("code", check.code), ("severity", check.severity.name())];
        health.with(&labels, overview.findings.iter().any(counts));
    }
    let Overview {
        fleet, chunks, work, ..
    } = overview;
    for (name, help, value) in [
        ("gabion_files", "Number of files", overview.files),
        ("gabion_directories", "Number of directories", overview.directories),
        (
            "gabion_file_bytes",
            "Total size of all files in bytes, before replication",
            overview.file_bytes,
        ),
        (
            "gabion_capacity_bytes",
            "Total disk capacity in bytes, excluding lost chunkservers",
            fleet.bytes_total,
        ),
        (
            "gabion_free_bytes",
            "Space available for new replicas, in bytes",
            fleet.bytes_free,
        ),
        (
            "gabion_feature_level",
            "The cluster's feature level",
            overview.level.into(),
        ),
        (
            "gabion_under_replicated_chunks",
            "Number of chunks with too few good replicas",
            chunks.under_replicated,
        ),
        (
            "gabion_damaged_replicas",
            "Number of replicas that were reported as damaged",
            chunks.damaged,
        ),
    ] {
        scrape.gauge(name, help).is(value);
    }
    let servers = scrape.gauge("gabion_chunkservers", "Number of chunkservers, by state");
    servers.with(&[("state", "alive")], fleet.alive);
    servers.with(&[("state", "suspect")], fleet.suspect);
    servers.with(&[("state", "lost")], fleet.lost);
    servers.with(&[("state", "maintenance")], fleet.in_maintenance);

    let orders = scrape.gauge(
        "gabion_background_orders",
        "Number of repairs, rebalancing moves and compactions in progress",
    );
    orders.with(&[("kind", "repair")], work.repairs);
    orders.with(&[("kind", "balance")], work.moves);
    orders.with(&[("kind", "compaction")], work.compactions);

    let by_replicas = scrape.gauge("gabion_chunks", "Number of chunks, by how many good replicas they have");
    for replicas in 0..=REPLICAS_MAX {
        let groups = chunks
            .groups
            .iter()
            .filter(|group| group.good.min(REPLICAS_MAX) == replicas);
        by_replicas.with(
            &[("replicas", &replicas.to_string())],
            groups.map(|group| group.chunks).sum::<u64>(),
        );
    }
    let counted_at = u64::try_from(chunks.counted_at_ms.unwrap_or(0)).unwrap_or(0);
    scrape
        .gauge(
            "gabion_chunks_counted_timestamp_seconds",
            "Unix time at which the chunks were last counted, or 0 if they have not been counted yet",
        )
        .seconds(Duration::from_millis(counted_at));
}

/// Adds a series for each end of a mirror.
pub(crate) fn measure_mirrors(scrape: &mut Scrape, mirrors: &[MirrorState]) {
    let help = "Unix time of the newest state that both ends of a mirror have, with the labels `mirror` and `role`";
    let synced = scrape.gauge("gabion_mirror_synced_timestamp_seconds", help);
    for mirror in mirrors {
        let seconds = u64::try_from(mirror.synced_ms() / 1000).unwrap_or(0);
        synced.with(&[("mirror", &mirror.name), ("role", mirror.role.name())], seconds);
    }
}

/// Adds what fills the disks, and how full the quotas are.
pub(crate) fn measure_space(scrape: &mut Scrape, breakdown: Option<&SpaceBreakdown>) {
    let help = "Unix time at which the space and the quotas were last counted, or 0 if they have not been counted yet";
    let counted_at = Duration::from_millis(u64::try_from(breakdown.map_or(0, |of| of.counted_at_ms)).unwrap_or(0));
    scrape
        .gauge("gabion_space_counted_timestamp_seconds", help)
        .seconds(counted_at);
    // Zeros would look like a real drop.
    let Some(breakdown) = breakdown else { return };
    let help = "Disk space in use, including replicas, by the parts that `gabion admin space` shows";
    let used = scrape.gauge("gabion_space_used_bytes", help);
    for (part, bytes) in breakdown.parts.named() {
        used.with(&[("part", part)], bytes);
    }
    let help =
        "Number of directories with a quota: `full` from 99 % of a limit, `nearly_full` from 90 %, otherwise `ok`";
    let quotas = scrape.gauge("gabion_quotas", help);
    quotas.with(&[("state", "ok")], breakdown.quotas.ok);
    quotas.with(&[("state", "nearly_full")], breakdown.quotas.nearly_full);
    quotas.with(&[("state", "full")], breakdown.quotas.full);
}

/// Adds the forecast.
pub(crate) fn measure_growth(scrape: &mut Scrape, growth: &Growth) {
    let help =
        "Unix time at which the cluster will be full at the growth rate of the last 90 days, or 0 if none is forecast";
    let full_at = Duration::from_millis(u64::try_from(growth.full_at_ms.unwrap_or(0)).unwrap_or(0));
    scrape
        .gauge("gabion_space_full_timestamp_seconds", help)
        .seconds(full_at);
}
