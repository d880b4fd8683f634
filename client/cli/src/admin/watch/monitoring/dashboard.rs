//! The dashboard for Grafana: a row of figures, then graphs. In queries, `$job` stands for the selector of the cluster.

use serde_json::{Value, json};

/// Grafana's grid has so many columns.
const COLUMNS: usize = 24;
const FIGURE_HEIGHT: usize = 4;
const GRAPH_HEIGHT: usize = 8;
const GRAPHS_PER_ROW: usize = 3;

/// Title, unit, colour above zero, and query of each figure.
const FIGURES: [[&str; 4]; 6] = [
    // Without a leader there are no findings, which is an error itself.
    [
        "Errors",
        "none",
        "red",
        r#"sum(max by (code) (gabion_health{$job, severity="error"})) or vector(1)"#,
    ],
    [
        "Warnings",
        "none",
        "orange",
        r#"sum(max by (code) (gabion_health{$job, severity="warning"}))"#,
    ],
    [
        "Chunkservers lost",
        "none",
        "orange",
        r#"max(gabion_chunkservers{$job, state="lost"})"#,
    ],
    [
        "Under-replicated chunks",
        "short",
        "orange",
        "max(gabion_under_replicated_chunks{$job})",
    ],
    ["Free space", "bytes", "text", "max(gabion_free_bytes{$job})"],
    ["Files", "short", "text", "max(gabion_files{$job})"],
];

/// What a graph shows of a metric, for each value of a label.
enum Curve {
    /// The highest value.
    Max,
    /// The same, where it is not zero.
    AboveZero,
    /// The growth of a counter per second.
    Rate,
    /// The 99th percentile of a histogram.
    P99,
}

/// Title, unit, curve, metric and label of each graph.
#[rustfmt::skip]
const GRAPHS: [(&str, &str, Curve, &str, &str); 18] = [
    ("Findings", "none", Curve::AboveZero, "gabion_health", "code"),
    ("Chunks by number of intact replicas", "short", Curve::AboveZero, "gabion_chunks", "replicas"),
    ("Background work", "short", Curve::Max, "gabion_background_orders", "kind"),
    ("Read", "binBps", Curve::Rate, "gabion_chunkserver_read_bytes_total", "purpose"),
    ("Written", "binBps", Curve::Rate, "gabion_disk_written_bytes_total", "server"),
    ("Failed requests", "reqps", Curve::Rate, "gabion_failed_requests_total", "reason"),
    ("Masters: requests", "reqps", Curve::Rate, "gabion_master_request_duration_seconds_count", "operation"),
    ("Masters: latency, p99", "s", Curve::P99, "gabion_master_request_duration_seconds", "operation"),
    ("Masters: syncs, p99", "s", Curve::P99, "gabion_raft_sync_duration_seconds", "server"),
    ("Chunkservers: requests", "reqps", Curve::Rate, "gabion_chunkserver_request_duration_seconds_count", "operation"),
    ("Chunkservers: latency, p99", "s", Curve::P99, "gabion_chunkserver_request_duration_seconds", "operation"),
    ("Chunkservers: syncs, p99", "s", Curve::P99, "gabion_disk_sync_duration_seconds", "server"),
    ("Free space", "bytes", Curve::Max, "gabion_free_bytes", "job"),
    ("Masters: free space", "bytes", Curve::Max, "gabion_master_disk_free_bytes", "server"),
    ("Leader", "none", Curve::Max, "gabion_raft_leading", "server"),
    ("CPU cores", "short", Curve::Rate, "process_cpu_seconds_total", "server"),
    ("Memory", "bytes", Curve::Max, "process_resident_memory_bytes", "server"),
    ("Open files", "short", Curve::Max, "process_open_fds", "server"),
];

impl Curve {
    fn query(&self, metric: &str, label: &str) -> String {
        match self {
            Self::Max => format!("max by ({label}) ({metric}{{$job}})"),
            Self::AboveZero => format!("{} > 0", Self::Max.query(metric, label)),
            Self::Rate => format!("sum by ({label}) (rate({metric}{{$job}}[$__rate_interval]))"),
            Self::P99 => {
                let buckets = Self::Rate.query(&format!("{metric}_bucket"), &format!("le, {label}"));
                format!("histogram_quantile(0.99, {buckets})")
            }
        }
    }
}

/// Returns the dashboard for the cluster that `job` scrapes.
pub(super) fn dashboard(job: &str) -> Value {
    let source = json!({ "type": "prometheus", "uid": "${source}" });
    let of_job = |query: &str| query.replace("$job", &format!("job=\"{job}\""));
    let figures = FIGURES.iter().enumerate().map(|(at, [title, unit, colour, query])| {
        let width = COLUMNS / FIGURES.len();
        let steps = json!([{ "color": "text", "value": null }, { "color": colour, "value": 1 }]);
        json!({
            "id": 1 + at, "type": "stat", "title": title, "datasource": source,
            "gridPos": { "x": at * width, "y": 0, "w": width, "h": FIGURE_HEIGHT },
            "fieldConfig": { "defaults": { "unit": unit, "thresholds": { "mode": "absolute", "steps": steps } } },
            "targets": [{ "refId": "A", "expr": of_job(query), "instant": true }],
        })
    });
    let graphs = GRAPHS
        .iter()
        .enumerate()
        .map(|(at, (title, unit, curve, metric, label))| {
            let width = COLUMNS / GRAPHS_PER_ROW;
            let (x, y) = (
                at % GRAPHS_PER_ROW * width,
                FIGURE_HEIGHT + at / GRAPHS_PER_ROW * GRAPH_HEIGHT,
            );
            let (query, legend) = (of_job(&curve.query(metric, label)), ["{{", label, "}}"].concat());
            json!({
                "id": 1 + FIGURES.len() + at, "type": "timeseries", "title": title, "datasource": source,
                "gridPos": { "x": x, "y": y, "w": width, "h": GRAPH_HEIGHT },
                "fieldConfig": { "defaults": { "unit": unit, "min": 0 } },
                "targets": [{ "refId": "A", "expr": query, "legendFormat": legend }],
            })
        });
    json!({
        "uid": job, "title": format!("Gabion: {job}"), "schemaVersion": 39,
        "refresh": "30s", "time": { "from": "now-1h", "to": "now" },
        "templating": { "list": [{ "name": "source", "label": "Prometheus", "type": "datasource", "query": "prometheus" }] },
        "panels": figures.chain(graphs).collect::<Vec<_>>(),
    })
}
