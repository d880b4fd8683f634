//! The program `gabion-s3`: serves a directory of a Gabion cluster as an S3 endpoint. `docs/use/s3.md` is its manual.
//!
//! A bucket is a directory and an object is a file. The gateway is an ordinary client and keeps nothing that the next
//! request needs: access keys, the settings of buckets and unfinished uploads are in the cluster, so any number of gateways
//! serve one directory.
//!
//! A request passes these modules in turn:
//!
//! | module | task |
//! |---|---|
//! | [`http`] | connections, HTTPS and their limits; one form for headers; the pace and framing of a body |
//! | [`pipeline`] | screens a request, finds its operation and admits it |
//! | [`signature`], [`forms`] | who has sent it |
//! | [`access`], [`settings`] | what the sender may do, and the other settings of the bucket |
//! | [`operations`] | the operations of S3 |
//! | [`objects`], [`documents`], [`errors`] | S3's rules for objects, XML and JSON, and errors |
//! | [`store`] | where buckets, objects and uploads are in the cluster |
//!
//! [`command`](mod@command) assembles a gateway and starts its background tasks. [`import`] is `gabion import`, which
//! stores the buckets of other S3 stores as the gateway would.
//!
//! Invariants:
//! * An object appears whole, with its attributes, after all its checksums were compared, or not at all.
//! * The masters check the condition of a write in the step that makes it.
//! * No copy, restore, rename or link gives back access that was withdrawn through a gateway.
//! * A request is refused if the settings of its bucket cannot be read.
//! * An object is changed only in the directory whose settings have allowed it.
//! * Only CreateBucket creates a bucket.
//! * A change that was admitted runs to its end, even if its client disconnects.
//! * No symlink below the root is followed, so a key never leads out of its bucket.
//! * Memory depends on [`memory::Budget`], not on the size or number of objects.

mod access;
mod command;
mod documents;
mod errors;
mod forms;
mod fuzzing;
mod http;
mod import;
mod memory;
mod objects;
mod operations;
mod pipeline;
mod settings;
mod signature;
mod store;

use std::io;
use std::process::ExitCode;

use clap::Parser as _;
use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, LocalBoxFuture};
use gabion_client::Config;
use gabion_client::terminal::Failure;
use gabion_protocol::process;

use command::args::{Arguments, Command};
use command::{keys_command, serve_command};
pub use fuzzing::screen_request;

/// Returns the description of the command line, from which manual pages are made.
#[must_use]
pub fn command() -> clap::Command {
    <Arguments as clap::CommandFactory>::command()
}

/// Does what [`command()`] does for `gabion import`.
#[must_use]
pub fn import_command() -> clap::Command {
    <import::Arguments as clap::CommandFactory>::command()
}

/// Runs the command that the arguments of this process name, and returns the exit code of the process.
pub fn main() -> ExitCode {
    let work = if std::env::args_os().nth(1).is_some_and(|word| word == "import") {
        import::run(import::Arguments::parse_from(std::env::args_os().skip(1))).boxed_local()
    } else {
        let arguments = Arguments::parse();
        if arguments.command.is_none() {
            // Unlike in the servers, a panic does not abort the process: it costs one connection, and no state is left behind.
            process::init_logging();
        }
        run(arguments, process::stop_requested().boxed()).boxed_local()
    };
    // A thread for each core: unlike other clients, a gateway parses HTTP and verifies a signature for every request.
    let ended = tokio::runtime::Runtime::new()
        .map_err(|error| Failure::local("start", "the async runtime", &error))
        .and_then(|runtime| runtime.block_on(work));
    ExitCode::from(ended.err().map_or(0, Failure::print))
}

/// Runs a command line against the cluster of `config`. A gateway serves until `stop` has completed.
///
/// This is for the simulation, whose hosts share one process. It is not part of the stable interface.
#[doc(hidden)]
pub fn run_command<'a>(
    words: &[String],
    config: Config,
    stop: BoxFuture<'a, ()>,
) -> LocalBoxFuture<'a, Result<(), Failure>> {
    let mut arguments = Arguments::try_parse_from(words).expect("the command line is valid");
    arguments.common.given_config = Some(config);
    run(arguments, stop.map(Ok).boxed()).boxed_local()
}

async fn run(arguments: Arguments, stop: BoxFuture<'_, io::Result<()>>) -> Result<(), Failure> {
    let Arguments { command, serve, common } = arguments;
    match command {
        Some(Command::Keys(keys)) => Box::pin(keys_command::run(&common, keys)).await,
        None => Box::pin(serve_command::run(&common, serve, stop)).await,
    }
}
