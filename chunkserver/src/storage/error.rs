//! Errors of the disk layer. [`DiskError::to_wire`] adds to each what to do next.

use std::path::{Path, PathBuf};

use gabion_protocol::mounts::{MISSING_MOUNT_HELP, MissingMount};
use gabion_protocol::{ChunkId, ClusterId, ErrorCode, WireError};
use rustix::io::Errno;

/// A failure of the disk layer.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum DiskError {
    /// Another process uses the directory.
    #[error("cannot use {dir}: it is locked by {holder}")]
    Locked {
        /// The directory.
        dir: PathBuf,
        /// The process that holds the lock, as far as the lock file names it.
        holder: String,
    },
    /// The directory belongs to another cluster.
    #[error("cannot use {dir}: it belongs to cluster {found}, but this chunkserver's key is for cluster {expected}")]
    WrongCluster {
        /// The directory.
        dir: PathBuf,
        /// The directory's cluster.
        found: ClusterId,
        /// This server's cluster.
        expected: ClusterId,
    },
    /// The directory's identity is damaged, missing, or of another server.
    #[error("cannot use {path}: {why}")]
    Identity {
        /// The file.
        path: PathBuf,
        /// What is wrong.
        why: String,
    },
    /// The directory is empty, and a disk that is not mounted may belong there.
    #[error("cannot use {dir} as a new disk: it is empty and is not a mount point, and {why}")]
    NotMounted {
        /// The directory.
        dir: PathBuf,
        /// Which disks are missing.
        why: String,
    },
    /// The directory is empty, and the file system that `/etc/fstab` lists for it is not mounted.
    #[error(transparent)]
    MissingMount(MissingMount),
    /// Two configured directories are the same one, for example through a symlink.
    #[error("cannot use {dir}: it is the same directory as {first}")]
    SameDirectory {
        /// The directory.
        dir: PathBuf,
        /// The earlier entry of `dirs` that leads to it.
        first: PathBuf,
    },
    /// The directory cannot be adopted as a new disk, as the operator asked.
    #[error("cannot adopt {dir} as a new disk: {why}")]
    Adopt {
        /// The directory.
        dir: PathBuf,
        /// The reason.
        why: String,
    },
    /// The index cannot be read or written. The disk is out of service until a restart.
    #[error("cannot read or write the index in {dir}: {why}")]
    Index {
        /// The disk's directory.
        dir: PathBuf,
        /// The message of RocksDB or of the decoder.
        why: String,
    },
    /// The index is damaged. The disk is out of service until the index has been rebuilt.
    #[error("the index in {dir} is damaged: {why}")]
    IndexDamaged {
        /// The disk's directory.
        dir: PathBuf,
        /// The message of RocksDB or of the decoder.
        why: String,
    },
    /// The disk is out of service, or takes no new chunks.
    #[error("disk {dir} is out of service: {why}")]
    Failed {
        /// The disk's directory.
        dir: PathBuf,
        /// The reason.
        why: String,
    },
    /// The disk has not answered within the timeout. The operation may still complete.
    #[error("a disk is not responding")]
    Timeout,
    /// No disk of this server is in service.
    #[error("this chunkserver has no disk in service")]
    NoDisk,
    /// More data would use up the reserve of free space.
    #[error("disk {dir} is full: it has {free} bytes free and must keep {reserve} bytes in reserve")]
    NoSpace {
        /// The disk's directory.
        dir: PathBuf,
        /// Bytes free.
        free: u64,
        /// Bytes that must stay free.
        reserve: u64,
    },
    /// The file system is full, has no inode left, or a quota is used up, in spite of the reserve.
    #[error("cannot write {path}: the file system is out of space or inodes, or a disk quota is exceeded")]
    Full {
        /// The file or directory.
        path: PathBuf,
    },
    /// The range asked for is not in the chunk.
    #[error("offset {offset} is beyond the end of chunk {chunk}, which has {length} bytes")]
    Range {
        /// The chunk.
        chunk: ChunkId,
        /// Its length.
        length: u64,
        /// First byte asked for.
        offset: u64,
    },
    /// A system call failed.
    #[error("cannot {what} {path}: {why}")]
    Io {
        /// What was attempted: a verb phrase, such as `open`.
        what: &'static str,
        /// The file.
        path: PathBuf,
        /// The message of the operating system.
        why: String,
    },
    /// This process or machine had too few open files or too little memory, or the call was interrupted: it says nothing about
    /// the disk or the chunk.
    #[error("cannot {what} {path} at the moment: {why}")]
    ResourceExhausted {
        /// What was attempted: a verb phrase, such as `open`.
        what: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The message of the operating system.
        why: String,
    },
    /// The stored bytes have a wrong checksum or length, or the file is gone.
    #[error("chunk {chunk} is damaged: {what}")]
    Damaged {
        /// The chunk.
        chunk: ChunkId,
        /// What is wrong.
        what: String,
    },
    /// The chunk's file could not be read or synced; the replica is set aside.
    #[error("the replica of chunk {chunk} is quarantined: {what}")]
    SetAside {
        /// The chunk.
        chunk: ChunkId,
        /// The reason.
        what: String,
    },
    /// This server has no record of the chunk.
    #[error("this chunkserver has no replica of chunk {chunk}")]
    Missing {
        /// The chunk.
        chunk: ChunkId,
    },
    /// The chunk is still open: it has no final length and cannot be read.
    #[error("chunk {chunk} is not sealed")]
    Unsealed {
        /// The chunk.
        chunk: ChunkId,
    },
    /// The write is forbidden by what is stored, for example a sealed replica or one of a higher generation, or because the
    /// replica was dropped.
    #[error("the write to chunk {chunk} was rejected: {why}")]
    Fenced {
        /// The chunk.
        chunk: ChunkId,
        /// What is stored, or that the replica was dropped.
        why: String,
    },
    /// Another operation is changing the chunk.
    #[error("chunk {chunk} is busy: its replica is being written or deleted")]
    InUse {
        /// The chunk.
        chunk: ChunkId,
    },
    /// The data that was received does not match its checksums, its position or its seal.
    #[error("chunk {chunk}: {what}")]
    Mismatch {
        /// The chunk.
        chunk: ChunkId,
        /// What differs.
        what: String,
    },
    /// The disk's threads have stopped, because the process is ending.
    #[error("the chunkserver is stopping")]
    Stopping,
}

impl DiskError {
    /// Returns the error for a failed system call: [`Self::Full`] if the file system has no space, [`Self::ResourceExhausted`] if
    /// this process lacked resources, else [`Self::Io`].
    pub(crate) fn io(what: &'static str, path: &Path, source: impl Into<std::io::Error>) -> Self {
        let source = source.into();
        let (path, why) = (path.to_owned(), source.to_string());
        if is_one_of(&source, &NO_ROOM) {
            return Self::Full { path };
        }
        if is_lack(&source) {
            return Self::ResourceExhausted { what, path, why };
        }
        Self::Io { what, path, why }
    }

    /// Returns whether the file system has no space. RocksDB reports that only as text.
    pub(super) fn is_full(&self) -> bool {
        matches!(self, Self::Full { .. }) || gabion_protocol::process::is_disk_full_message(&self.to_string())
    }

    /// Returns the error as it is sent to a peer: with its code, its message and a hint of what to do next.
    #[must_use]
    pub fn to_wire(&self) -> WireError {
        let (code, help) = match self {
            Self::Locked { .. } => (ErrorCode::Conflict, "stop the other process, or use another directory"),
            Self::WrongCluster { .. } => (
                ErrorCode::WrongCluster,
                "check the `dirs` setting and the key file; if you started this chunkserver with the wrong key \
                 earlier and the directory holds no data that you need, empty the directory",
            ),
            Self::Identity { .. } => (
                ErrorCode::StaleDirectory,
                "check the `dirs` setting; then restore the disk.id file, or use an empty directory instead",
            ),
            Self::NotMounted { .. } => (
                ErrorCode::DiskFailed,
                "mount the disk and restart the chunkserver; if the disk is permanently lost, stop the chunkserver, \
                 run `gabion-chunkserver --config FILE --adopt-disk DIRECTORY`, and start it again",
            ),
            Self::MissingMount(_) => (ErrorCode::DiskFailed, MISSING_MOUNT_HELP),
            Self::SameDirectory { .. } => (
                ErrorCode::InvalidArgument,
                "remove one of the two directories from the `dirs` setting",
            ),
            Self::Adopt { .. } => (
                ErrorCode::InvalidArgument,
                "specify an empty directory exactly as it appears in the `dirs` setting, and make sure that the \
                 chunkserver's other disks are mounted",
            ),
            Self::Index { .. }
            | Self::IndexDamaged { .. }
            | Self::Failed { .. }
            | Self::Timeout
            | Self::NoDisk
            | Self::Io { .. } => (
                ErrorCode::DiskFailed,
                "check the disk and the chunkserver's log; clients can use replicas on other chunkservers in the \
                 meantime",
            ),
            Self::ResourceExhausted { .. } => (
                ErrorCode::Busy,
                "try again; if the error persists, raise the chunkserver's limit on open files or give it more memory",
            ),
            Self::Range { .. } => (ErrorCode::InvalidArgument, "request a range that is within the chunk"),
            Self::NoSpace { .. } | Self::Full { .. } => {
                (ErrorCode::NoSpace, "add chunkservers or disks, or delete files")
            }
            Self::Damaged { .. } | Self::SetAside { .. } => (
                ErrorCode::Corrupt,
                "read from another replica; the cluster replaces damaged replicas automatically",
            ),
            Self::Missing { .. } => (ErrorCode::Missing, "ask a master for the chunk's current location"),
            Self::Unsealed { .. } => (
                ErrorCode::Missing,
                "read from another replica; this one was never completely written",
            ),
            Self::Fenced { .. } => (ErrorCode::Fenced, "write the data to a new chunk"),
            Self::InUse { .. } => (ErrorCode::Busy, "try again, or write the data to a new chunk"),
            Self::Mismatch { .. } => (ErrorCode::ChecksumMismatch, "send the data again"),
            Self::Stopping => (ErrorCode::Unreachable, "use another chunkserver"),
        };
        WireError::new(code, self.to_string()).help(help)
    }
}

impl From<DiskError> for WireError {
    fn from(error: DiskError) -> Self {
        error.to_wire()
    }
}

/// Errors that are due to this process or machine and not to the disk: no replica and no disk is given up for them.
const LACKS: [Errno; 4] = [Errno::MFILE, Errno::NFILE, Errno::NOMEM, Errno::INTR];

/// Errors of a full file system. Any call may return them, whatever `df` shows: without inodes, at the end of a quota, or if the
/// free space is too fragmented. The disk itself is healthy.
const NO_ROOM: [Errno; 2] = [Errno::NOSPC, Errno::DQUOT];

/// Returns whether a system call failed because this process or machine lacked resources.
pub(crate) fn is_lack(error: &std::io::Error) -> bool {
    is_one_of(error, &LACKS)
}

fn is_one_of(error: &std::io::Error, errnos: &[Errno]) -> bool {
    let number = error.raw_os_error();
    errnos.iter().any(|errno| number == Some(errno.raw_os_error()))
}

/// As [`is_lack`], for libraries that pass on only the message of the operating system, `words`.
pub(crate) fn is_resource_error_text(words: &str) -> bool {
    let said = |lack: &Errno| {
        let text = std::io::Error::from(*lack).to_string();
        text.split(" (os error").next().is_some_and(|text| words.contains(text))
    };
    LACKS.iter().any(said)
}

/// Returns the error for the message `why` of RocksDB or a decoder: [`DiskError::ResourceExhausted`] if this process lacked
/// resources, else as [`index_failure`].
pub(super) fn index_error(disk_dir: &Path, why: String) -> DiskError {
    if is_resource_error_text(&why) {
        let (what, path) = ("read the index of", disk_dir.to_owned());
        return DiskError::ResourceExhausted { what, path, why };
    }
    index_failure(disk_dir, why)
}

/// Returns [`DiskError::IndexDamaged`] if the message `why` of RocksDB reports a damaged or missing file, else [`DiskError::Index`].
pub(super) fn index_failure(disk_dir: &Path, why: String) -> DiskError {
    let dir = disk_dir.to_owned();
    // RocksDB also calls it corruption if a file cannot be read, but the next attempt may succeed.
    let is_corruption = why.starts_with("Corruption:") && !why.contains("IO error");
    match is_corruption || (why.contains("No such file or directory") && why.contains(".sst")) {
        true => DiskError::IndexDamaged { dir, why },
        false => DiskError::Index { dir, why },
    }
}

pub(super) fn index_damaged(disk_dir: &Path, why: impl ToString) -> DiskError {
    let (dir, why) = (disk_dir.to_owned(), why.to_string());
    DiskError::IndexDamaged { dir, why }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lack_of_ours_or_of_room_is_no_failure_of_the_disk() {
        let at = |errno: Errno| DiskError::io("open", Path::new("/x"), errno);
        assert!(matches!(at(Errno::MFILE), DiskError::ResourceExhausted { .. }));
        assert!(matches!(at(Errno::IO), DiskError::Io { .. }));
        for errno in [Errno::NOSPC, Errno::DQUOT] {
            assert!(matches!(at(errno), DiskError::Full { .. }));
        }
        assert_eq!(at(Errno::NFILE).to_wire().code, ErrorCode::Busy);
        assert!(is_resource_error_text(
            "IO error: While open a file: index/000012.sst: Too many open files"
        ));
        assert!(!is_resource_error_text(
            "IO error: While pread: index/000012.sst: Input/output error"
        ));
    }
}
