//! The part of the sample that needs feature level 4: versions and their locks, snapshot schedules, mirrors, and the hidden
//! attributes that keep S3 access closed.
//!
//! The other ends of the mirrors are in a second cluster, the *peer*.

pub mod buckets;
pub mod mirrors;
mod snapshots;
pub mod versions;

use crate::cluster::Cluster;

/// The feature level that this part of the sample needs.
pub const LEVEL: u32 = 4;

/// Adds everything to a cluster and its empty peer, using their current programs. Call it after [`super::level3::fill`].
///
/// # Panics
/// If anything fails.
#[track_caller]
pub fn fill(cluster: &Cluster, peer: &Cluster) {
    versions::fill(cluster);
    buckets::fill(cluster);
    snapshots::fill(cluster);
    // The peer has no catalogue, which a large directory would make slow.
    snapshots::fill_large_directory(peer);
    mirrors::fill(cluster, peer);
}

/// Checks that the locks and rules of [`fill`] still apply, and continues its mirrors.
///
/// # Panics
/// If anything fails.
#[track_caller]
pub fn use_all(cluster: &Cluster, peer: &Cluster) {
    // An open upload asks for a retention of decades, so this is the step that the upgrade notes name.
    if cluster.status().level > super::level5::LEVEL {
        super::gabion(cluster, "admin config set cluster.max_retention 30000d --apply", b"");
    }
    versions::use_all(cluster);
    buckets::use_all(cluster);
    snapshots::assert_locked(cluster);
    snapshots::use_large_directory(peer);
    mirrors::use_all(cluster, peer);
}
