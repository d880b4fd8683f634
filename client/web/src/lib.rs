//! The program `gabion-web`: serves the files of a cluster to web browsers. `docs/use/web.md` and `docs/operate/web.md` are its manual.
//!
//! The console is an ordinary client. Each person acts with a key of their own, so the masters enforce their grants. It keeps nothing
//! that the next request needs, so any number of consoles can share one address.
//!
//! | module | task |
//! |---|---|
//! | [`http`] | connections, and the forms of requests and responses |
//! | [`routes`] | finds out who is asking, and for what |
//! | [`sign_in`] | sessions, the provider, and each person's client |
//! | [`files`] | everything that a person can do, with the checks of modes and ACLs |
//! | [`links`] | files that are shared with outsiders |
//! | [`records`] | keeps sessions in the cluster |
//! | [`pages`] | the HTML |
//!
//! Invariants:
//! * Only [`files`] uses a person's client, and it follows no symlink.
//! * Stored bytes are sent as an attachment in a sandbox, as escaped text, or as a PDF for the browser's own viewer.
//! * Every change needs a POST from the console's own origin.
//! * An upload appears whole or not at all.

mod args;
mod console;
mod files;
mod http;
mod links;
mod pages;
mod problem;
mod records;
mod routes;
mod serve;
mod sign_in;

use std::process::ExitCode;

use clap::Parser as _;
use gabion_client::terminal::Failure;
use gabion_protocol::process;
// This is for the simulation, and is not part of the stable interface.
#[doc(hidden)]
pub use sign_in::simulated::LinkCall;

/// Returns the description of the command line, from which manual pages are made.
#[must_use]
pub fn command() -> clap::Command {
    <args::Arguments as clap::CommandFactory>::command()
}

/// Serves as the arguments of this process say, and returns the exit code of the process.
pub fn main() -> ExitCode {
    let arguments = args::Arguments::parse();
    process::init_logging();
    let ended = tokio::runtime::Runtime::new()
        .map_err(|error| Failure::local("start", "the async runtime", &error))
        .and_then(|runtime| runtime.block_on(Box::pin(serve::run(arguments))));
    ExitCode::from(ended.err().map_or(0, Failure::print))
}
