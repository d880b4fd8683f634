//! The invariants that a build with debug assertions verifies during every command.
//!
//! [`crate::check`] reads the whole state, and finds an inconsistency long after its cause. These assertions stop at the command
//! that causes it. They use only the rows that the command has at hand, so every build reads the same rows. Release builds omit
//! them, because a logged command that panics would stop all masters, at every start.

use gabion_protocol::ids::ChunkId;

use super::key::{Chunk, ChunkKey, DentryKey, ExtentKey, InodeKey, Key, Phase, ReplicaState, Value as _};
use super::rows::Changes;

/// Subtracts `part` from a `count` that includes it. A release build stops at zero.
#[track_caller]
pub(crate) fn deduct(count: u64, part: u64) -> u64 {
    debug_assert!(part <= count, "a count of {count} cannot include {part}");
    count.saturating_sub(part)
}

/// Asserts that the chunk `id` may change from `old` to `new`. `None` deletes it.
pub(crate) fn chunk_transition(id: ChunkId, old: &Chunk, new: Option<&Chunk>) {
    let require = |holds: bool, rule: &str| assert!(holds, "{rule}, but chunk {id} changes from {old:?} to {new:?}");
    let Some(new) = new else {
        return require(
            old.phase != Phase::Sealed,
            "a sealed chunk must become garbage before it is deleted",
        );
    };
    require(
        new.phase != Phase::Open || old.phase == Phase::Open,
        "a chunk never opens again",
    );
    // A chunk has a length once it has been sealed, even as garbage.
    let content = |chunk: &Chunk| (chunk.generation, chunk.length, chunk.crc);
    require(
        old.length == 0 || content(old) == content(new),
        "a sealed chunk never changes",
    );
    for replica in &new.replicas {
        let (before, after) = (old.replica_state(replica.server, replica.number), replica.state);
        match before {
            Some(ReplicaState::Dropping) => require(
                after == ReplicaState::Dropping,
                "the decision to drop a replica is final",
            ),
            Some(ReplicaState::Live) => {
                require(after != ReplicaState::Copying, "a live replica is never written again")
            }
            Some(ReplicaState::Copying) | None => {}
        }
    }
}

/// Asserts that the rows which a successful command has written agree with each other.
pub(crate) fn consistent(changes: &Changes) {
    chunks_fit_their_phases(changes);
    extents_fit_their_files_and_chunks(changes);
    entries_match_their_inodes(changes);
}

fn chunks_fit_their_phases(changes: &Changes) {
    for (ChunkKey(id), chunk) in written(changes) {
        let fits = match chunk.phase {
            Phase::Open => chunk.references == 0 && chunk.live() == 0,
            Phase::Sealed => (chunk.references == 0) == chunk.is_shard() && chunk.has_data(),
            Phase::Garbage { .. } => chunk.references == 0,
        };
        assert!(fits, "chunk {id} is inconsistent with its phase: {chunk:?}");
        for replica in chunk.kept() {
            let on_server = chunk.kept().filter(|other| other.server == replica.server).count();
            assert_eq!(on_server, 1, "replicas of chunk {id} share a chunkserver: {chunk:?}");
        }
    }
}

fn extents_fit_their_files_and_chunks(changes: &Changes) {
    let mut previous_end = None;
    for (ExtentKey { ino, offset }, extent) in written(changes) {
        let require = |holds: bool, fault: &str| assert!(holds, "{extent:?} at offset {offset} of file {ino} {fault}");
        let end = offset + extent.length;
        require(offset < end, "is empty");
        require(previous_end <= Some((ino, offset)), "overlaps the previous extent");
        previous_end = Some((ino, end));
        if let Some(chunk) = value(changes, &ChunkKey(extent.chunk)) {
            require(chunk.phase == Phase::Sealed, "refers to a chunk that is not sealed");
            require(
                extent.chunk_offset + extent.length <= chunk.length,
                "ends beyond its chunk",
            );
        }
        if let Some(content) = value(changes, &InodeKey(ino)).and_then(|inode| inode.file()) {
            require(end <= content.length, "ends beyond the file");
        }
    }
}

fn entries_match_their_inodes(changes: &Changes) {
    for (DentryKey { parent, name }, entry) in written(changes) {
        if let Some(inode) = value(changes, &InodeKey(entry.ino)) {
            let require =
                |holds: bool, fault: &str| assert!(holds, "entry {name:?} in directory {parent} {fault}: {inode:?}");
            require(
                inode.names().any(|own| own.ino == parent && own.name == name),
                "is unknown to its inode",
            );
            require(entry.directory == inode.is_directory(), "has the wrong type");
            require(
                !(entry.directory && inode.has_several_names()),
                "is a hard link to a directory",
            );
        }
    }
}

/// Returns the rows with the key type `K` that `changes` stores, in order.
fn written<K: Key>(changes: &Changes) -> impl Iterator<Item = (K, K::Value)> {
    let keys = changes.keys().filter_map(|key| K::decode(key));
    keys.filter_map(|key| value(changes, &key).map(|value| (key, value)))
}

fn value<K: Key>(changes: &Changes, key: &K) -> Option<K::Value> {
    let bytes = changes.get(&key.row_key())?.as_ref()?;
    Some(K::Value::decode(bytes).expect("a command writes only rows that decode"))
}
