//! The message of each refusal: text only, made when the reply leaves the master.

use std::fmt;

use gabion_protocol::limits;

use super::Refusal;

impl std::error::Error for Refusal {}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotReady => write!(f, "the cluster is not initialised yet"),
            Self::Malformed => write!(f, "the command cannot be decoded"),
            Self::Level { needs, level } => write!(
                f,
                "this requires feature level {needs}, but the cluster is at level {level}"
            ),
            Self::SessionExpired => write!(
                f,
                "the client's session has expired, so it is not known whether the command ran"
            ),
            Self::AnsweredBefore => write!(
                f,
                "the client has already acknowledged the response to this request, so the response is no longer stored"
            ),
            Self::WindowExceeded { answered_below } => write!(
                f,
                "more than {slots} commands are in flight, starting at sequence number \
                 {answered_below}",
                slots = limits::REPLY_SLOTS
            ),
            Self::NotFound { path } => write!(f, "{path} does not exist"),
            Self::Exists { path } => write!(f, "{path} already exists"),
            Self::IsDirectory { path } => write!(f, "{path} is a directory"),
            Self::NotDirectory { path } => write!(f, "{path} is not a directory"),
            Self::NotEmpty { path } => write!(f, "{path} is not empty"),
            Self::Root => write!(f, "the root directory cannot be moved, removed or replaced"),
            Self::IntoItself => write!(f, "a directory cannot be moved or copied into itself"),
            Self::PathsTooLong => write!(
                f,
                "a path below the destination would exceed the limit of {} components or {} bytes",
                limits::DEPTH_MAX,
                limits::PATH_BYTES_MAX
            ),
            Self::Replicas { asked } => write!(
                f,
                "the number of replicas must be from 1 to {}, not {asked}",
                limits::REPLICAS_MAX
            ),
            Self::ChunkBytes { asked } => write!(
                f,
                "the chunk size must be a multiple of {} from {} to {} bytes, not {asked}",
                limits::BLOCK_BYTES,
                limits::CHUNK_BYTES_MIN,
                limits::CHUNK_BYTES_MAX
            ),
            Self::TooMany { asked, limit } => write!(f, "the request has {asked} items, but the limit is {limit}"),
            Self::TooFewServers { usable, needed } => write!(
                f,
                "not enough chunkservers can store a replica ({usable} available, {needed} required)"
            ),
            Self::UploadGone { upload } => write!(f, "upload {upload} has expired, was aborted, or does not exist"),
            Self::UploadCommitted { upload } => write!(f, "upload {upload} is already committed"),
            Self::UploadFenced { upload, generation } => write!(
                f,
                "upload {upload} was taken over by another client (generation {generation})"
            ),
            Self::ChunkNotOpen { chunk } => write!(
                f,
                "chunk {chunk} is not open for writing, or does not belong to this upload"
            ),
            Self::ChunkFenced { chunk, generation } => write!(
                f,
                "the request is outdated, because chunk {chunk} is now at generation {generation}"
            ),
            Self::SealOutOfOrder {
                chunk,
                offset,
                expected,
            } => write!(
                f,
                "chunk {chunk} would start at offset {offset}, but the file ends at offset {expected}"
            ),
            Self::SealLength { chunk, length } => write!(f, "{length} bytes is not a valid length for chunk {chunk}"),
            Self::SealMember { chunk, server } => write!(
                f,
                "chunkserver number {server} is listed twice for chunk {chunk}, or was not assigned a replica of it"
            ),
            Self::TooFewMembers { chunk, members, needed } => write!(
                f,
                "chunk {chunk} is stored on too few chunkservers (only {members} of the required {needed})"
            ),
            Self::FileTooLong => write!(
                f,
                "the file would exceed the maximum size of {} bytes",
                limits::FILE_BYTES_MAX
            ),
            Self::Length { told, recorded } => write!(
                f,
                "the stored chunks contain {recorded} bytes, but the client reported {told}"
            ),
            Self::Crc { told, recorded } => write!(
                f,
                "the stored chunks have CRC {recorded:08x}, but the client reported {told:08x}"
            ),
            Self::Bootstrapped => write!(f, "these masters already belong to another cluster"),
            Self::Settings => write!(f, "a setting is out of range"),
            Self::LevelDown { level } => write!(
                f,
                "the cluster is at feature level {level}, and the level cannot be lowered"
            ),
            Self::ServerUnknown { server } => write!(
                f,
                "chunkserver number {server} has never been registered with these masters"
            ),
            Self::ServerForeign { server } => write!(
                f,
                "this directory belongs to another chunkserver, or is not the one that chunkserver number {server} registered \
                 with"
            ),
            Self::ServerStale { server, boot } => write!(
                f,
                "this directory is an outdated copy: chunkserver number {server} has been started {boot} times, but the \
                 directory records fewer starts"
            ),
            Self::ServerRetired { server, by } => write!(
                f,
                "chunkserver number {server} was replaced by number {by}, which has the same name and started with empty \
                 directories"
            ),
            Self::ServerName => write!(
                f,
                "the name and address must not be empty, and the name, address and rack may each be at most {} bytes long",
                limits::NAME_BYTES_MAX
            ),
            Self::PoolReplicas { granted, asked } => write!(
                f,
                "the chunk was allocated for {granted} replicas, but the file needs {asked}"
            ),
            Self::NotInTrash { .. } => write!(
                f,
                "it is not in the trash; either it was never deleted, or it has already been restored or permanently deleted"
            ),
            Self::NoPlaceToRestore { directory } => write!(f, "the directory {directory} does not exist"),
            Self::PlaceTaken { path } => write!(f, "another file or directory now exists at {path}"),
            Self::ChunkNotSealed { chunk } => write!(f, "chunk {chunk} is not sealed or does not exist"),
            Self::ReplicasChanged { chunk } => write!(
                f,
                "the replicas of chunk {chunk} have changed since the operation was planned"
            ),
            Self::ReplicaTarget { chunk, server } => write!(
                f,
                "chunkserver number {server} cannot store a replica of chunk {chunk}, because it already has one, is listed \
                 twice, was replaced, or is not registered"
            ),
            Self::ReplicasNeeded { chunk, left, needed } => write!(
                f,
                "too few healthy replicas of chunk {chunk} would remain ({left} left, {needed} required)"
            ),
            Self::ReplicaDiffers { chunk } => {
                write!(f, "the length or CRC of the new replica does not match chunk {chunk}")
            }
            Self::Mode { asked } => write!(f, "{asked:o} is not a valid mode; it must be from 0 to 7777 in octal"),
            Self::SourceChanged { path } => write!(f, "{path} has changed since the copy started"),
            Self::NoSource => write!(f, "no source file was specified"),
            Self::ReplicaCountsDiffer { path, replicas, others } => {
                write!(f, "{path} has {replicas} replicas, but the other files have {others}")
            }
            Self::OwnerName => write!(
                f,
                "owner and group names must be at most {} bytes long and must not contain NUL bytes",
                limits::NAME_BYTES_MAX
            ),
            Self::AttributeName => write!(
                f,
                "an attribute name must be 1 to {} bytes long and must not contain NUL bytes",
                limits::NAME_BYTES_MAX
            ),
            Self::AttributesTooLarge { bytes } => write!(
                f,
                "the attribute names and values would total {bytes} bytes, but the limit is {}",
                limits::ATTRIBUTES_BYTES_MAX
            ),
            Self::AttributeExists { path } => write!(f, "{path} already has an attribute with that name"),
            Self::NoAttribute { path } => write!(f, "{path} has no attribute with that name"),
            Self::FileGone { file } => write!(f, "the file (inode {file}) was deleted or replaced after it was opened"),
            Self::TooManyPieces { limit } => write!(
                f,
                "the range is too fragmented for one operation: it is stored in more than {limit} pieces"
            ),
            Self::Leased { holder, .. } => write!(f, "{holder} holds an exclusive write lease on the file"),
            Self::LeaseLost { holder } => write!(
                f,
                "the write lease expired because it was not renewed in time{}",
                by(holder)
            ),
            Self::LeaseTime { asked } => write!(
                f,
                "a write lease must last from 1 to {} ms, not {asked}",
                limits::WRITE_LEASE_MS_MAX
            ),
            Self::ServerRemoved { server } => write!(
                f,
                "chunkserver number {server} was removed from the cluster permanently"
            ),
            Self::MaintenanceTime { asked } => write!(
                f,
                "maintenance must last from 1 to {} ms, not {asked}",
                limits::MAINTENANCE_MS_MAX
            ),
            Self::BalanceStopped => write!(f, "an operator has stopped rebalancing"),
            Self::InSnapshot { path } => write!(f, "{path} is in a snapshot, and snapshots are read-only"),
            Self::HasSnapshots { path } => write!(f, "{path} or a directory below it has snapshots or is being copied"),
            Self::SnapshotName => write!(
                f,
                "a snapshot name must be a valid file name other than `{}`, and must not contain `@`",
                limits::SNAPSHOT_DIRECTORY
            ),
            Self::TooManySnapshots => write!(
                f,
                "the cluster has reached the limit of {} snapshots",
                limits::SNAPSHOTS_MAX
            ),
            Self::QuotaExceeded {
                directory,
                is_bytes,
                limit,
                used,
                reserved,
                needed,
            } => write!(
                f,
                "the quota of {directory} is {}, with {} used{}, and this operation needs {} more",
                quota_limit(limit, is_bytes),
                amount(used, is_bytes),
                reservation(reserved, is_bytes),
                amount(needed, is_bytes)
            ),
            Self::NoLimit => write!(
                f,
                "a quota must limit the number of bytes, the number of entries, or both"
            ),
            Self::TooManyLinks { path } => write!(
                f,
                "resolving {path} exceeds the limit of {} symlinks or {} path components",
                limits::LINKS_MAX,
                limits::WALK_NAMES_MAX
            ),
            Self::LinkTarget => write!(
                f,
                "a symlink target must be 1 to {} bytes long, with no NUL bytes and no component longer than {} bytes",
                limits::PATH_BYTES_MAX,
                limits::NAME_BYTES_MAX
            ),
            Self::ExtentsChanged { file } => {
                write!(f, "the file (inode {file}) changed after the compaction was planned")
            }
            Self::TooManyBytes => write!(
                f,
                "the total size of all files, including holes, would exceed {} bytes",
                u64::MAX
            ),
            Self::PreconditionFailed { found } => write!(
                f,
                "the precondition failed: found {} at that path",
                found.map_or_else(|| "nothing".to_owned(), |found| format!("version {found}"))
            ),
            Self::Ranges => write!(
                f,
                "the ranges must be in ascending order, must not overlap, must not extend past the end of the file, and must \
                 add up to the length of their chunk"
            ),
            Self::Symlink { path } => write!(f, "{path} passes through a symlink, which this request does not allow"),
            Self::RangeNotShared => write!(
                f,
                "the range cannot be copied by reference: the file is stored in pieces, and the range must either lie within \
                 one piece, or consist of whole pieces and have a matching checksum"
            ),
            Self::NotSalvageable { chunk } => write!(f, "chunk {chunk} has already been salvaged or removed"),
            Self::Denied {
                key,
                path,
                right,
                is_parent,
            } => write!(
                f,
                "the key {key} does not have {right} access to {}{path}",
                if *is_parent { "the parent directory of " } else { "" }
            ),
            Self::NoGrant { key, right } => write!(f, "the key {key} does not have {right} access to any directory"),
            Self::KeyRevoked { key } => write!(f, "the key for {key} has been revoked"),
            Self::ForeignSession => write!(f, "the session belongs to another key"),
            Self::SenderUnknown => write!(f, "the feature level of the cluster has just been raised"),
            Self::TooManyGrants { key } => write!(
                f,
                "the key {key} would have more than {} grants, or their paths would total more than {} bytes",
                limits::GRANTS_MAX,
                limits::GRANT_PATH_BYTES_MAX
            ),
            Self::KeyName => write!(
                f,
                "a key's name must consist of 1 to {} letters, digits, dots, dashes or underscores",
                limits::KEY_NAME_BYTES_MAX
            ),
            Self::NotRevocable => write!(
                f,
                "a key cannot revoke itself, and the key of a master cannot be revoked"
            ),
            Self::HolderEnded => write!(f, "this mount's registration as a holder has ended"),
            Self::Locked => write!(f, "another mount has locked the file"),
            Self::TooManyNames => write!(
                f,
                "a file can have at most {} hard links, and its length can change only if they are below at most {} directories",
                limits::HARD_LINKS_MAX,
                limits::LINKED_TOTALS_MAX
            ),
            Self::SpecialFile { file } => write!(f, "inode {file} is a FIFO, socket or device, which has no content"),
            Self::NotMutation => write!(f, "this change cannot be part of a list of mutations"),
            Self::NotEncodable { chunk } => write!(f, "chunk {chunk} cannot be encoded as planned"),
            Self::Delegated { .. } => write!(
                f,
                "a mount with --write-back has not yet stored its changes to this part of the tree"
            ),
            Self::NotDelegable => write!(f, "it is the root, contains snapshots, or is needed by another client"),
            Self::OutOfOrder => write!(f, "the step is out of order"),
        }
    }
}

fn quota_limit(limit: &u64, is_bytes: &bool) -> String {
    match (*is_bytes, *limit) {
        (true, _) => amount(limit, is_bytes),
        (false, 1) => "1 file or directory".to_owned(),
        (false, _) => format!("{limit} files and directories"),
    }
}

fn amount(number: &u64, is_bytes: &bool) -> String {
    if *is_bytes {
        gabion_protocol::text::count(*number, "byte")
    } else {
        number.to_string()
    }
}

fn reservation(reserved: &u64, is_bytes: &bool) -> String {
    match reserved {
        0 => String::new(),
        reserved => format!(" and {} reserved by writes in progress", amount(reserved, is_bytes)),
    }
}

fn by(holder: &Option<String>) -> String {
    holder
        .as_ref()
        .map_or_else(String::new, |holder| format!(", and {holder} now holds the lease"))
}
