//! The size and the settings of a cluster.

/// Short periods, so that leases expire and repairs begin within a run.
const MASTER_SETTINGS: &[&str] = &[
    "reserve=4MiB",
    "memory.write_buffer=2MiB",
    "cluster.chunk_size=1MiB",
    "cluster.tls=require",
    "timing.lost=5s",
    "timing.token=10s",
    "repair.urgent=1s",
    "repair.hold_back=10s",
    "inventory.quiet=2s",
];
const CHUNKSERVER_SETTINGS: &[&str] = &["reserve=4MiB"];

#[derive(Debug, Clone)]
pub(crate) struct Shape {
    pub(crate) masters: u64,
    pub(crate) chunkservers: u64,
    /// The number of disks in each chunkserver.
    pub(crate) disks: usize,
    /// Each disk has between one and two times this size.
    pub(crate) disk_mib: u64,
    /// One in this many disks of the cluster is an SSD, beginning with the first. With zero, their classes are unknown.
    pub(crate) ssd_every: usize,
    /// With zero, the chunkservers name no rack.
    pub(crate) racks: u64,
    /// Whether the cluster begins at the feature level of the previous release.
    pub(crate) begins_at_previous_level: bool,
    /// Settings in the form of `--set`. A later one overrides an earlier one.
    pub(crate) master_settings: Vec<String>,
    pub(crate) chunkserver_settings: Vec<String>,
}

impl Default for Shape {
    fn default() -> Self {
        let owned = |settings: &[&str]| settings.iter().map(ToString::to_string).collect();
        Self {
            masters: 3,
            chunkservers: 4,
            disks: 1,
            disk_mib: 400,
            ssd_every: 0,
            racks: 0,
            begins_at_previous_level: false,
            master_settings: owned(MASTER_SETTINGS),
            chunkserver_settings: owned(CHUNKSERVER_SETTINGS),
        }
    }
}

impl Shape {
    pub(crate) fn random() -> Self {
        let mut shape = Self {
            masters: pick(&[3, 3, 3, 3, 3, 5]),
            chunkservers: pick(&[4, 4, 4, 4, 5, 5, 6, 6, 6, 8]),
            disks: pick(&[1, 1, 1, 2]),
            // On small disks, a few files cause rebalancing and log cleaning. Encoding and compaction need large ones.
            disk_mib: pick(&[32, 400, 400]),
            ssd_every: pick(&[0, 2, 2, 3]),
            racks: pick(&[0, 0, 3]),
            ..Self::default()
        };
        shape.master_settings.extend([
            format!(
                "cluster.tls={}",
                pick(&["off", "off", "off", "off", "prefer", "require"])
            ),
            format!("raft.lease_reads={}", pick(&[true, true, true, false])),
        ]);
        // With so short a log, a master that was away needs a snapshot.
        if fastrand::u8(..3) == 0 {
            shape.master_settings.extend([
                format!("raft.snapshot_every={}", fastrand::u32(20..60)),
                format!("raft.keep_log={}", fastrand::u32(5..20)),
                "raft.keep_log_size=1KiB".to_owned(),
            ]);
        }
        shape
    }
}

fn pick<T: Copy>(choices: &[T]) -> T {
    choices[fastrand::usize(..choices.len())]
}
