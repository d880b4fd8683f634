//! Clients upload, edit, delete and read a shared set of files, and compare each read with a ledger.
//!
//! A file has at most one change in flight. A change whose outcome is unknown may still take effect at any time, so it stays pending,
//! and its file is only read from then on.

use bytes::Bytes;
use gabion_client::{Client, Error};
use gabion_protocol::{ErrorCode, FsPath};
use parking_lot::Mutex;

use super::content::{self, KIB, MIB};
use super::progress;
use crate::{cluster, trace, workload};

pub(super) const DIRECTORY: &str = "/data/files";
/// The number of files that are ready for a change at any time.
const IDLE_FILES: usize = 8;
/// The smallest chunk for which erasure coding saves enough space is just below this size.
const LARGE: usize = 2 * MIB;

/// The content of a file, or `None` if it does not exist.
type Content = Option<Bytes>;

struct History {
    /// The content after each acknowledged change.
    versions: Vec<Content>,
    /// The content that the change in flight would produce.
    pending: Option<Content>,
    /// Whether a reader has already seen the pending content.
    was_pending_seen: bool,
}

/// The history of each file, by its number.
static LEDGER: Mutex<Vec<History>> = Mutex::new(Vec::new());

/// A change that the masters apply in one step.
enum Change {
    Upload { bytes: Bytes, chunk_bytes: usize },
    Append(Bytes),
    Overwrite { offset: usize, bytes: Bytes },
    Truncate(usize),
    SetReplicas(u8),
    Delete,
}

fn path_of(file: usize) -> FsPath {
    workload::path(&format!("{DIRECTORY}/{file}"))
}

/// Uploads some files, so that the first faults have something to damage.
pub(super) async fn prepare() {
    let large = || LARGE - fastrand::usize(..70 * KIB);
    for length in [large(), large(), 200 * KIB, 300 * KIB, KIB] {
        let (bytes, path) = (content::random(length), path_of(LEDGER.lock().len()));
        let uploaded = content::upload(&cluster::admin(), &path, &bytes, LARGE).await;
        uploaded.expect("the cluster is healthy");
        LEDGER.lock().push(History::new(Some(bytes)));
    }
}

pub(super) async fn run(client: &Client) {
    while progress::pause(900).await {
        if fastrand::u8(..3) == 0 {
            let file = fastrand::usize(..LEDGER.lock().len());
            let _ = progress::watch("a read", Box::pin(read(client, file))).await;
        } else {
            change_any(client).await;
        }
    }
}

/// Reads every file.
pub(super) async fn check() {
    let count = LEDGER.lock().len();
    for file in 0..count {
        read(&cluster::admin(), file)
            .await
            .expect("acknowledged data is readable");
    }
}

impl History {
    fn new(content: Content) -> Self {
        Self {
            versions: vec![content],
            pending: None,
            was_pending_seen: false,
        }
    }
}

/// Chooses a file and a change, and records the change as pending.
fn begin_change() -> (usize, Change) {
    let mut ledger = LEDGER.lock();
    let mut idle: Vec<_> = (0..ledger.len())
        .filter(|file| ledger[*file].pending.is_none())
        .collect();
    if idle.len() < IDLE_FILES {
        idle.push(ledger.len());
        ledger.push(History::new(None));
    }
    let file = idle[fastrand::usize(..idle.len())];
    let current = ledger[file].versions.last().cloned().flatten();
    let change = Change::choose(current.as_ref().map(Bytes::len));
    ledger[file].pending = Some(change.applied_to(current.unwrap_or_default()));
    (file, change)
}

async fn change_any(client: &Client) {
    let (file, change) = begin_change();
    let kind = change.kind();
    let result = progress::watch(kind, Box::pin(change.send(client, &path_of(file)))).await;
    tracing::info!(
        file,
        kind,
        error = result.as_ref().err().map(ToString::to_string),
        "a change of a file ended"
    );
    let history = &mut LEDGER.lock()[file];
    match result {
        Ok(()) => {
            history.versions.extend(history.pending.take());
            history.was_pending_seen = false;
        }
        Err(error) if error.code() == ErrorCode::OutcomeUnknown => {}
        Err(error) => {
            assert!(
                !history.was_pending_seen,
                "a refused change of file {file} was visible: {error}"
            );
            history.pending = None;
        }
    }
}

impl Change {
    /// Chooses a change for a file of this length, which is `None` if the file does not exist.
    fn choose(length: Option<usize>) -> Self {
        // Chunkservers store up to 128 KiB in their log, and more in a file.
        let range = if fastrand::u8(..3) == 0 {
            120 * KIB..300 * KIB
        } else {
            1..40 * KIB
        };
        let bytes = content::random(fastrand::usize(range));
        // Large files are expensive to replace, and must live long enough to be encoded.
        let is_kept = length > Some(MIB) && fastrand::u8(..4) > 0;
        match (length, fastrand::u8(..if is_kept { 11 } else { 20 })) {
            (Some(_), 0..3) => Self::Append(bytes),
            (Some(length), 3..6) => Self::Overwrite {
                offset: fastrand::usize(..length + KIB),
                bytes,
            },
            (Some(length), 6..8) => Self::Truncate(fastrand::usize(length - length / 8..length + KIB)),
            (Some(_), 8..11) => Self::SetReplicas(fastrand::u8(2..=3)),
            (Some(_), 11) => Self::Delete,
            (_, 12) => Self::Upload {
                bytes: content::random(LARGE - bytes.len() / 4),
                chunk_bytes: if fastrand::bool() { MIB } else { LARGE },
            },
            _ => Self::Upload {
                bytes,
                chunk_bytes: MIB,
            },
        }
    }

    fn kind(&self) -> &'static str {
        match self {
            Self::Upload { .. } => "an upload",
            Self::Append(_) => "an append",
            Self::Overwrite { .. } => "an overwrite",
            Self::Truncate(_) => "a truncation",
            Self::SetReplicas(_) => "a change of the replica count",
            Self::Delete => "a deletion",
        }
    }

    fn applied_to(&self, old: Bytes) -> Content {
        let head = |length: usize| {
            [
                &old[..length.min(old.len())],
                &vec![0; length.saturating_sub(old.len())],
            ]
            .concat()
        };
        Some(match self {
            Self::Upload { bytes, .. } => bytes.clone(),
            Self::Append(bytes) => [&old[..], &bytes[..]].concat().into(),
            Self::Overwrite { offset, bytes } => {
                let mut new = head(old.len().max(offset + bytes.len()));
                new[*offset..][..bytes.len()].copy_from_slice(bytes);
                new.into()
            }
            Self::Truncate(length) => head(*length).into(),
            Self::SetReplicas(_) => old,
            Self::Delete => return None,
        })
    }

    async fn send(self, client: &Client, path: &FsPath) -> Result<(), Error> {
        let file = client.open_file(path);
        match self {
            Self::Upload { bytes, chunk_bytes } => content::upload(client, path, &bytes, chunk_bytes).await,
            Self::Append(bytes) => file.await?.append(bytes).await.map(drop),
            Self::Overwrite { offset, bytes } => file.await?.write_at(offset as u64, bytes).await,
            Self::Truncate(length) => file.await?.truncate(length as u64).await,
            Self::SetReplicas(replicas) => file.await?.set_replicas(replicas).await,
            Self::Delete => client.delete(path).await.map(drop),
        }
    }
}

/// Reads a file, and checks that it had this content at some time during the read.
async fn read(client: &Client, file: usize) -> Result<(), Error> {
    // Content that has been read once is as binding as acknowledged content.
    let oldest = {
        let history = &LEDGER.lock()[file];
        history.versions.len() - usize::from(!history.was_pending_seen)
    };
    let result = match client.open(&path_of(file)).await {
        Ok(reader) => reader.read_at(0, reader.entry().length).await.map(Some),
        Err(error) if error.code() == ErrorCode::NotFound => Ok(None),
        Err(error) => return Err(error),
    };
    let history = &mut LEDGER.lock()[file];
    let acknowledged = &history.versions[oldest..];
    let possible: Vec<_> = acknowledged.iter().chain(&history.pending).collect();
    let found = match result {
        Err(error) if possible.len() > 1 && matches!(error.code(), ErrorCode::Conflict | ErrorCode::NotFound) => {
            return Ok(());
        }
        result => result?,
    };
    if possible.contains(&&found) {
        history.was_pending_seen |= !acknowledged.contains(&found);
    } else {
        assert!(
            found.as_ref().is_some_and(|found| is_mixture(found, &possible)),
            "file {file} has the wrong content: its length and CRC are {:?}, but should be one of {:?}",
            summary(&found),
            Vec::from_iter(possible.into_iter().map(summary))
        );
        trace::count("a read mixed two versions");
    }
    Ok(())
}

/// Returns whether each byte of `found` comes from one of `versions`. A reader that must locate a chunk again during an overwrite
/// continues with the new content.
fn is_mixture(found: &[u8], versions: &[&Content]) -> bool {
    let versions: Vec<&[u8]> = versions.iter().filter_map(|version| version.as_deref()).collect();
    let is_known = |at: usize| versions.iter().any(|version| version.get(at) == Some(&found[at]));
    versions.iter().any(|version| version.len() == found.len()) && (0..found.len()).all(is_known)
}

fn summary(content: &Content) -> Option<(usize, u32)> {
    content.as_ref().map(|bytes| (bytes.len(), crc32fast::hash(bytes)))
}
