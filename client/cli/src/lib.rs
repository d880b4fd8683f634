//! The command `gabion`: stores, lists and returns files of a Gabion cluster. The program has nothing but a call of
//! [`main`].
//!
//! Standard output is for data only; progress, notes and errors go to standard error. Each verb is a function in the
//! module of its name or topic, and [`context`] has what they share. The exit codes are one table for all of Gabion's
//! binaries, [`gabion_protocol::ErrorCode::exit_code`].
//!
//! Start reading at [`args`].

#![warn(
    clippy::print_stderr,
    reason = "it panics if the write fails: use `Context::say` or `output::note`"
)]

mod admin;
mod args;
mod cache;
mod context;
mod data;
mod each;
mod erasure;
mod help;
mod mirror;
mod namespace;
mod print;
mod records;
mod sibling;
mod storage;
mod top;
mod transfer;
mod whoami;

use std::process::ExitCode;
use std::time::Duration;

use clap::FromArgMatches as _;
use futures_util::future::LocalBoxFuture;
use gabion_client::procedures::Control;
use gabion_client::terminal::Failure;
use gabion_protocol::process;

use args::{Arguments, Quota, Snapshot, Trash, Verb};
use context::Context;
use data::{change, content, head, tail};
pub use help::command;
use namespace::{attributes, copy, find, links, list, names, quota, snapshot, trash, usage, versions, xattr};
use transfer::{check, download, sync, upload};

/// How long a stopped command may take to clean up.
const GRACE: Duration = Duration::from_secs(3);
/// How long the end of the process waits for a thread that is still reading a file.
const LINGER: Duration = Duration::from_millis(200);

/// Runs the command that the arguments of this process name, and returns the exit code of the process.
pub fn main() -> ExitCode {
    let matches = command().get_matches_from(args::with_two_dashes(std::env::args_os()));
    let arguments = Arguments::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    if arguments.connection.verbose {
        process::init_logging();
    }
    let ended = sibling::hand_over(&arguments)
        .and_then(|()| runtime(&arguments.verb).map_err(|error| Failure::local("start", "the async runtime", &error)))
        .and_then(|runtime| {
            let ended = runtime.block_on(run_until_stopped(arguments));
            // Dropping the runtime would wait for a read of standard input that may never end.
            runtime.shutdown_timeout(LINGER);
            ended
        });
    ExitCode::from(ended.err().map_or(0, Failure::print))
}

/// Creates the runtime: one thread for commands that send a request and print the answer, several for those that
/// transfer bytes.
fn runtime(verb: &Verb) -> std::io::Result<tokio::runtime::Runtime> {
    let mut builder = match verb {
        Verb::Upload(_)
        | Verb::Download(_)
        | Verb::Sync(_)
        | Verb::Mirror(_)
        | Verb::Check(_)
        | Verb::Append(_)
        | Verb::Cat(_)
        | Verb::Cache(_)
        | Verb::Checksum(_) => {
            let mut builder = tokio::runtime::Builder::new_multi_thread();
            builder.worker_threads(process::byte_threads());
            builder
        }
        _ => tokio::runtime::Builder::new_current_thread(),
    };
    builder.enable_all().build()
}

/// Runs the command. If the user stops it, it gets some time to clean up.
async fn run_until_stopped(arguments: Arguments) -> Result<(), Failure> {
    let stop = Control::new();
    let mut work = Box::pin(run(arguments, stop.clone()));
    tokio::select! {
        ended = &mut work => return ended,
        asked = process::stop_requested() => {
            asked.map_err(|error| Failure::local("listen for", "signals", &error))?;
        }
    }
    stop.cancel();
    // A command that had finished when the signal came has succeeded. Any other one was stopped by the user, who knows
    // why it failed.
    match tokio::time::timeout(GRACE, work).await {
        Ok(Ok(())) => Ok(()),
        Ok(Err(failure)) if failure.is_interrupt() => Err(failure),
        Ok(Err(_)) | Err(_) => Err(Failure::interrupted()),
    }
}

async fn run(arguments: Arguments, stop: Control) -> Result<(), Failure> {
    if let Verb::Completions { shell } = arguments.verb {
        return help::print_completions(shell);
    }
    if let Verb::Admin(args::Admin::Health(health)) = &arguments.verb
        && let Some(check) = health.explain
    {
        return admin::watch::health::explain(check);
    }
    if let Verb::Top(top) = &arguments.verb
        && let Some(directory) = &top.mount_point
    {
        return top::mount::run(directory, top, &stop).await;
    }
    let context = Context::connect(&arguments.connection, &arguments.verb, stop).await?;
    // Each command has a box of its own: as a single future, all of them would be one function, which takes long to
    // compile.
    let command: LocalBoxFuture<'_, Result<(), Failure>> = match arguments.verb {
        Verb::Upload(upload) => Box::pin(upload::run(&context, upload)),
        Verb::Download(download) => Box::pin(download::run(&context, download)),
        Verb::Sync(sync) => Box::pin(sync::run(&context, sync)),
        Verb::Check(check) => Box::pin(check::run(&context, check)),
        Verb::List(list) => Box::pin(list::run(&context, list)),
        Verb::Mkdir(mkdir) => Box::pin(names::make_directories(&context, mkdir)),
        Verb::Stat(stat) => Box::pin(names::stat(&context, stat)),
        Verb::Mv(moves) => Box::pin(names::move_all(&context, moves)),
        Verb::Cp(copy) => Box::pin(copy::copy_all(&context, copy)),
        Verb::Concat(concat) => Box::pin(copy::concat(&context, concat)),
        Verb::Ln(make) => Box::pin(links::make(&context, make)),
        Verb::Readlink(read) => Box::pin(links::read(&context, read)),
        Verb::Rm(remove) => Box::pin(names::remove(&context, remove)),
        Verb::History(history) => Box::pin(namespace::history::run(&context, history)),
        Verb::Trash(Trash::List(list)) => Box::pin(trash::list(&context, list)),
        Verb::Trash(Trash::Restore(restore)) => Box::pin(namespace::restore::from_trash(&context, restore)),
        Verb::Trash(Trash::Empty(empty)) => Box::pin(trash::empty(&context, empty)),
        Verb::Snapshot(Snapshot::Create(create)) => Box::pin(snapshot::create(&context, create)),
        Verb::Snapshot(Snapshot::List(list)) => Box::pin(snapshot::list(&context, list)),
        Verb::Snapshot(Snapshot::Diff(diff)) => Box::pin(snapshot::diff(&context, diff)),
        Verb::Snapshot(Snapshot::Restore(restore)) => Box::pin(namespace::restore::from_snapshot(&context, restore)),
        Verb::Snapshot(Snapshot::Lock(lock)) => Box::pin(snapshot::lock(&context, lock)),
        Verb::Snapshot(Snapshot::Schedule(verb)) => Box::pin(namespace::schedule::run(&context, verb)),
        Verb::Snapshot(Snapshot::Rm(remove)) => Box::pin(snapshot::remove(&context, remove)),
        Verb::Quota(Quota::Set(set)) => Box::pin(quota::set(&context, set)),
        Verb::Quota(Quota::Get(get)) => Box::pin(quota::get(&context, get)),
        Verb::Quota(Quota::List(list)) => Box::pin(quota::list(&context, list)),
        Verb::Quota(Quota::Clear(clear)) => Box::pin(quota::clear(&context, clear)),
        Verb::Mirror(command) => mirror::run(&context, command),
        Verb::Versions(command) => Box::pin(versions::run(&context, command)),
        Verb::Storage(command) => Box::pin(storage::run(&context, command)),
        Verb::Ec(command) => Box::pin(erasure::run(&context, command)),
        Verb::Chmod(change) => Box::pin(attributes::change_mode(&context, change)),
        Verb::Chown(change) => Box::pin(attributes::change_owner(&context, change)),
        Verb::Xattr(extended) => Box::pin(xattr::run(&context, extended)),
        Verb::Touch(touch) => Box::pin(attributes::touch(&context, touch)),
        Verb::Find(find) => Box::pin(find::find(&context, find)),
        Verb::Tree(tree) => Box::pin(find::tree(&context, tree)),
        Verb::Du(du) => Box::pin(usage::usage(&context, du)),
        Verb::Df(df) => Box::pin(usage::space(&context, df)),
        Verb::Head(head) => Box::pin(head::run(&context, head)),
        Verb::Tail(tail) => Box::pin(tail::run(&context, tail)),
        Verb::Append(append) => Box::pin(change::append(&context, append)),
        Verb::Truncate(truncate) => Box::pin(change::truncate(&context, truncate)),
        Verb::Setrep(set) => Box::pin(change::set_replicas(&context, set)),
        Verb::Cat(cat) => Box::pin(content::cat(&context, cat)),
        Verb::Checksum(checksum) => Box::pin(content::checksum(&context, checksum)),
        Verb::Chunks(chunks) => Box::pin(content::chunks(&context, chunks)),
        Verb::Cache(command) => Box::pin(cache::run(&context, command)),
        Verb::Top(top) => Box::pin(top::cluster::run(&context, top)),
        Verb::Whoami(whoami) => Box::pin(whoami::run(&context, whoami)),
        Verb::Mount(_) | Verb::Umount(_) | Verb::Import(_) | Verb::Serve(_) => {
            unreachable!("another program has taken over")
        }
        Verb::Admin(admin) => admin::run(&context, admin),
        Verb::Completions { .. } => unreachable!("it needs no cluster"),
    };
    let ended = command.await;
    if let Some(cache) = context.client.disk_cache() {
        cache.flush().await;
    }
    context.client.report_network_faults().await;
    ended
}
