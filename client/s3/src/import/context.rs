//! What all steps of an import share.

use std::sync::Arc;

use gabion_client::Ino;
use tokio::sync::Semaphore;

use super::args::Arguments;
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
    pub(super) report: Arc<Report>,
    /// One permit for each byte that may have been fetched and not yet handed to the client.
    pub(super) memory: Semaphore,
    pub(super) threads: HashThreads,
}
