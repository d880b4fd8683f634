//! Calls that take or return types whose names are not exported. Programs can still read the fields of those values.

use std::time::Duration;

use gabion_client::{
    ChunkId, ClusterId, Error, Extent, FsPath, Ino, MasterId, Metadata, Operator, Replica, Rights, StateExport,
    Timeline,
};

use crate::{any, spawned};

/// These requests can be made from tasks of their own.
pub fn spawn(operator: &Operator) {
    spawned(restore(operator.clone()));
    spawned(policies(operator.clone(), FsPath::root()));
    spawned(stripes(operator.clone(), any()));
}

/// The state of a restore.
///
/// # Errors
/// Never run.
pub async fn restore(operator: Operator) -> Result<(), Error> {
    if let Some(status) = Operator::restore_status(&operator).await? {
        let _: (Timeline, i64, Option<i64>) = (status.timeline, status.restored_ms, status.state_of_ms);
        let _: (Vec<String>, Vec<String>) = (status.silent, status.comparing);
        let _: (bool, u64) = (status.is_open, status.unclaimed);
    }
    let (files, _): (Vec<_>, Option<Vec<u8>>) = Operator::missing_files(&operator, Vec::<u8>::new()).await?;
    for file in files {
        let _: (String, bool, u64) = (file.path, file.is_in_trash, file.missing_bytes);
    }
    Ok(())
}

/// Erasure-coding policies, and how the files below them are stored.
///
/// # Errors
/// Never run.
pub async fn policies(operator: Operator, path: FsPath) -> Result<(), Error> {
    let scheme = "4+2".parse().ok();
    let set = Operator::set_erasure_policy(&operator, &path, scheme, Duration::ZERO, true).await?;
    let cleared = Operator::clear_erasure_policy(&operator, &path).await?;
    let all: Vec<_> = Operator::erasure_policies(&operator).await?;
    let (applied, usage) = Operator::erasure_usage(&operator, &path).await?;
    for found in [set, cleared, applied].into_iter().flatten().chain(all) {
        let _: (Ino, String) = (found.directory, found.path);
        let _: (u64, bool) = (found.policy.after_ms, found.policy.ignores_racks);
        let scheme = found.policy.scheme;
        let _: [usize; 3] = [scheme.data(), scheme.parity(), scheme.shards()];
        let _: (u8, String) = (scheme.equivalent_replicas(), scheme.to_string());
    }
    for usage in [usage, Operator::decode(&operator, &path).await?] {
        let _: [u64; 5] = [usage.encoded, usage.saved, usage.decoding, usage.queued, usage.recent];
        let _: [u64; 3] = [usage.too_small, usage.little_saving, usage.many_replicas];
        let _: [u64; 2] = [usage.too_few_servers, usage.no_policy];
    }
    if let Some(savings) = Operator::erasure_savings(&operator).await? {
        let _: [u64; 2] = [savings.encoded_bytes, savings.saved_bytes];
    }
    Ok(())
}

/// The stripe of a chunk.
///
/// # Errors
/// Never run.
pub async fn stripes(operator: Operator, chunk: ChunkId) -> Result<(), Error> {
    if let Some(stripe) = Operator::stripe(&operator, chunk).await? {
        let _: (ChunkId, u32, usize) = (stripe.chunk, stripe.crc, stripe.servers.len());
        let _: String = format!("{:?} {:?}", stripe.layout, stripe.state);
        let _: (Option<Extent>, Option<usize>) = (stripe.extent(0_usize), stripe.index_of(chunk));
        let _: Option<ChunkId> = stripe.shard(0_usize).map(|shard| shard.chunk);
        for shard in stripe.shards.into_iter().flatten() {
            let _: (ChunkId, u32, Vec<Replica>) = (shard.chunk, shard.crc, shard.replicas);
        }
    }
    Operator::attach_stripes(&operator, Vec::new()).await
}

/// The manifest of a backup.
pub fn manifest(export: &StateExport) {
    let manifest = StateExport::manifest(export);
    let _: (u64, String) = (manifest.bytes(), manifest.render());
    let source = manifest.source;
    let _: (ClusterId, Timeline, MasterId) = (source.cluster, source.timeline, source.master);
    let _: (u32, u64, i64) = (source.level, source.index, source.made_ms);
    for file in &manifest.files {
        let _: (&String, u64, [u8; 32]) = (&file.name, file.bytes, file.sha256);
    }
}

/// Link counts, special files and exact times, and how far a key's grants reach.
pub fn files(metadata: &Metadata, rights: &Rights) {
    if let Some(stat) = Metadata::posix(metadata) {
        let _: (u64, bool) = (stat.links, stat.special.is_some());
        let _: bool = stat.accessed.max(stat.modified) < stat.changed;
    }
    let _: bool = Rights::reach(rights, "/a") < Rights::reach(rights, "/b");
}
