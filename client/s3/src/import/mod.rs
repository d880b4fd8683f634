//! `gabion import`: copies a bucket from another S3 store. `docs/start/move-in.md` is its manual.
//!
//! Each version [records its original](crate::objects::imported) in the command that creates it, so
//! comparing the two listings shows what is left to do, however the previous run has ended.
//!
//! | module | task |
//! |---|---|
//! | [`source`] | reads the other store |
//! | [`settings`] | creates the bucket, and copies its settings |
//! | [`walk`] | pairs the keys of both listings |
//! | [`missed`] | finds the keys that a faulty listing has skipped |
//! | [`unlisted`] | names the keys that no listing shows |
//! | [`journal`], [`baseline`] | tell what has been deleted or changed in the cluster |
//! | [`plan`] | decides what one key needs |
//! | [`key`], [`version`] | carry that out |
//! | [`digests`] | compares the bytes with the source's ETag and checksum |
//! | [`report`] | names what is left out or public, and counts the rest |
//!
//! Invariants:
//! * The versions of a key arrive from the oldest to the newest, and each appears with all its attributes and locks.
//! * Nothing that was written to the cluster by another way is replaced or deleted, and nothing that was deleted there comes back.
//! * A copy is deleted only if the source answers that it lacks the original. Missing from a listing is not enough.
//! * If the current version cannot be copied, no older one takes its place.
//! * Whatever is left out or becomes public is named.
//! * Only the journal, `--keys` and the blocked keys need more memory for a larger bucket.

mod args;
mod baseline;
mod context;
mod digests;
mod journal;
mod key;
mod missed;
mod plan;
mod report;
mod settings;
mod source;
mod trouble;
mod unlisted;
mod version;
mod walk;

use std::sync::Arc;

use gabion_client::Client;
use gabion_client::terminal::Failure;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

pub(crate) use args::Arguments;
use context::Import;
use journal::Journal;
use report::Report;
use source::Source;
use trouble::Trouble;

use crate::objects::hashing::HashThreads;
use crate::store::Store;

/// The memory for bytes that have been fetched, and not yet handed to the client.
const FETCHED_BYTES_MAX: usize = 128 << 20;
/// The memory for bytes on their way to the chunkservers.
const SENT_BYTES_MAX: u64 = 128 << 20;

/// Imports a bucket, or describes that.
pub(crate) async fn run(options: Arguments) -> Result<(), Failure> {
    let name = options.name.clone().unwrap_or_else(|| options.source.clone());
    if !s3s::path::check_bucket_name(&name) {
        let help = "add a valid name after s3://BUCKET: 3 to 63 lower-case letters, digits, dots and hyphens";
        return Err(Failure::usage(
            format!("{name:?} cannot be the name of a bucket in Gabion"),
            help,
        ));
    }
    let mut config = options.cluster.config()?;
    config.memory_bytes_max = SENT_BYTES_MAX;
    let client = Client::connect(config).await?;
    let source = Source::connect(&options)
        .await
        .map_err(|trouble| trouble.into_failure("read the source"))?;
    let store = match options.apply {
        true => Store::open(vec![client.clone()], &options.root).await?,
        false => Store::without_creating(vec![client.clone()], &options.root).await?,
    };
    let report = Arc::new(Report::new(&options));
    let progress = report.show_progress();
    let of_settings = |trouble: Trouble| trouble.into_failure("copy the settings of the bucket");
    let bucket = store.bucket(&name).map_err(|error| of_settings(error.into()))?;
    let mut import = Import {
        options,
        source,
        bucket,
        directory: None,
        journal: Journal::default(),
        blocked: Mutex::new(Some(Vec::new())),
        report,
        memory: Semaphore::new(FETCHED_BYTES_MAX),
        threads: HashThreads::default(),
    };
    let pending = Box::pin(settings::begin(&mut import, &store))
        .await
        .map_err(of_settings)?;
    let import = Arc::new(import);
    let walked = walk::all_keys(&import).await;
    let saved = import.journal.save().await;
    walked.map_err(|trouble| trouble.into_failure("list the bucket"))?;
    saved.map_err(|trouble| trouble.into_failure("record the imported versions"))?;
    settings::finish(&import, pending).await.map_err(of_settings)?;
    drop(progress);
    import.report.finish(&client).await
}
