//! What a program can choose for a new file.

use gabion_protocol::messages::master::UploadOptions;
use gabion_protocol::permissions::{AskedMode, NewEntry, NewMode};

use crate::base::options::setters;

/// Options for a new file.
#[derive(Debug, Clone, Default)]
pub struct CreateOptions {
    /// Number of replicas of each chunk; the cluster's default if `None`.
    pub replicas: Option<u8>,
    /// Length of a chunk in bytes; the cluster's default if `None`.
    pub chunk_bytes: Option<u64>,
    /// Whether an existing file may be replaced.
    pub replace: bool,
    /// Whether missing directories above the file are created.
    pub parents: bool,
    /// Permission bits. `None` leaves them to [`Config::umask`](crate::Config::umask) or to a default ACL, and a file that is replaced
    /// keeps its own.
    pub mode: Option<NewMode>,
    /// Modification time, milliseconds since 1970; the time of the commit if `None`.
    pub modified_ms: Option<i64>,
    /// Length of the file in bytes, if it is known. The masters then grant just as many chunks as are needed, and in
    /// time. If it promises a small file, a path at which the file may not appear is reported by
    /// [`FileWriter::finish`](crate::FileWriter::finish) only.
    pub length_hint: Option<u64>,
}

setters!(CreateOptions {
    /// Sets the number of replicas of each chunk.
    replicas: u8 = Some(replicas);
    /// Sets the length of a chunk in bytes.
    chunk_bytes: u64 = Some(chunk_bytes);
    /// Sets whether an existing file may be replaced.
    replace: bool = replace;
    /// Sets whether missing directories above the file are created.
    parents: bool = parents;
    /// Sets the permission bits, such as `0o600`. The umask does not apply to them.
    mode: impl Into<NewMode> = Some(mode.into());
    /// Sets the modification time, milliseconds since 1970.
    modified_ms: i64 = Some(modified_ms);
    /// Promises the length of the file in bytes.
    length_hint: u64 = Some(length_hint);
});

impl CreateOptions {
    /// Returns the options for a command of a client with this `umask`. Masters at level 5 learn of the umask only from the mode.
    pub(crate) fn with_umask(&self, umask: u32) -> UploadOptions {
        let mode = self.mode.unwrap_or_else(|| NewMode::create(NewEntry::File, umask));
        self.clone().mode(mode).into()
    }
}

impl From<CreateOptions> for UploadOptions {
    fn from(options: CreateOptions) -> Self {
        Self {
            replicas: options.replicas,
            chunk_bytes: options.chunk_bytes,
            replace: options.replace,
            parents: options.parents,
            mode: AskedMode::new(options.mode, NewEntry::File),
            modified_ms: options.modified_ms,
        }
    }
}
