//! `gabion import`: copies a bucket from another S3 store. `docs/start/move-in.md` is its manual.
//!
//! The import keeps no journal. Each version [records its original](crate::objects::imported) in the command that creates it, so
//! comparing the two listings shows what is left to do, however the previous run has ended.
//!
//! | module | task |
//! |---|---|
//! | [`source`] | reads the other store |
//! | [`settings`] | creates the bucket, and copies its settings |
//! | [`walk`] | pairs the keys of both listings |
//! | [`missed`] | finds the keys that a faulty listing has skipped |
//! | [`plan`] | decides what one key needs |
//! | [`key`], [`version`] | carry that out |
//! | [`digests`] | compares the bytes with the source's ETag and checksum |
//! | [`report`] | names what is left out or public, and counts the rest |
//!
//! Invariants:
//! * The versions of a key arrive from the oldest to the newest, and each appears with all its attributes and locks.
//! * Nothing that was written to the cluster by another way is replaced or deleted.
//! * Whatever is left out or becomes public is named.
//! * Memory does not depend on the number of keys.

mod args;
mod digests;
mod key;
mod missed;
mod plan;
mod report;
mod settings;
mod source;
mod version;
mod walk;

use std::sync::Arc;

use gabion_client::terminal::Failure;
use gabion_client::{Client, Error, ErrorCode, Ino};
use gabion_protocol::Feature;
use s3s::S3Error;
use tokio::sync::Semaphore;

pub(crate) use args::Arguments;
use report::Report;
use source::Source;

use crate::objects::hashing::HashThreads;
use crate::store::{Bucket, Store};

/// The memory for bytes that have been fetched, and not yet handed to the client.
const FETCHED_BYTES_MAX: usize = 128 << 20;
/// The memory for bytes on their way to the chunkservers.
const SENT_BYTES_MAX: u64 = 128 << 20;

/// Why a key or a setting was not copied.
#[derive(Debug)]
enum Trouble {
    /// It has changed on one side since it was listed.
    Changed,
    /// The reason, which concerns nothing else.
    Refused(String),
    /// The import cannot continue.
    Fatal(Failure),
}

type Outcome<T = ()> = Result<T, Trouble>;

impl From<Error> for Trouble {
    fn from(error: Error) -> Self {
        let (code, concerns_all) = (error.code(), error.is_out_of_space() || error.is_permission_denied());
        match Failure::from(error) {
            failure if concerns_all || failure.concerns_all() => Self::Fatal(failure),
            _ if code == ErrorCode::PreconditionFailed => Self::Changed,
            failure => Self::Refused(failure.line()),
        }
    }
}

impl From<S3Error> for Trouble {
    fn from(error: S3Error) -> Self {
        Self::Refused(
            error
                .message()
                .unwrap_or_else(|| error.code().as_str())
                .trim_end_matches('.')
                .to_owned(),
        )
    }
}

impl Trouble {
    /// Returns the failure of a step without which the import cannot continue.
    fn into_failure(self, what: &str) -> Failure {
        let help = "correct this, and run the command again; it continues where it has stopped";
        match self {
            Self::Changed => Failure::code(
                ErrorCode::Conflict,
                format!("cannot {what}: it has changed meanwhile"),
                help,
            ),
            Self::Refused(why) => Failure::code(ErrorCode::InvalidArgument, format!("cannot {what}: {why}"), help),
            Self::Fatal(failure) => failure,
        }
    }
}

/// One run.
struct Import {
    options: Arguments,
    source: Source,
    /// The target. In a dry run, it need not exist.
    bucket: Bucket,
    directory: Option<Ino>,
    report: Arc<Report>,
    /// One permit for each byte of [`FETCHED_BYTES_MAX`].
    memory: Semaphore,
    threads: HashThreads,
}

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
    if !client.is_known_at_level(Feature::ImportedVersions.level()) {
        let help = "finish the upgrade of the cluster; see `gabion admin upgrade status`";
        return Err(Failure::code(
            ErrorCode::WrongVersion,
            "an import needs feature level 5",
            help,
        ));
    }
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
        report,
        memory: Semaphore::new(FETCHED_BYTES_MAX),
        threads: HashThreads::default(),
    };
    let pending = Box::pin(settings::begin(&mut import, &store))
        .await
        .map_err(of_settings)?;
    let import = Arc::new(import);
    walk::all_keys(&import)
        .await
        .map_err(|trouble| trouble.into_failure("list the bucket"))?;
    settings::finish(&import, pending).await.map_err(of_settings)?;
    drop(progress);
    import.report.finish(&client).await
}
