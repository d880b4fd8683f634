//! What all steps of an import share.

use std::sync::Arc;

use gabion_client::Ino;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::args::Arguments;
use super::journal::Journal;
use super::report::Report;
use super::source::Source;
use crate::objects::hashing::HashThreads;
use crate::store::Bucket;

/// One run.
pub(super) struct Import {
    pub(super) options: Arguments,
    pub(super) source: Source,
    /// The target. In a dry run, it need not exist.
    pub(super) bucket: Bucket,
    pub(super) directory: Option<Ino>,
    pub(super) journal: Journal,
    /// The keys whose place was taken by a file or a directory, which this run may still remove. `None` during their last attempt.
    pub(super) blocked: Mutex<Option<Vec<String>>>,
    pub(super) report: Arc<Report>,
    /// One permit for each byte that may have been fetched and not yet handed to the client.
    pub(super) memory: Semaphore,
    pub(super) threads: HashThreads,
}
