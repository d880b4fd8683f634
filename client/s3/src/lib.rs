//! The program `gabion-s3`: serves a directory of a Gabion cluster as an S3 endpoint. `docs/s3.md` is its manual.
//!
//! A bucket is a directory and an object is a file. The gateway is an ordinary client and keeps nothing that the next
//! request needs: access keys, the settings of buckets and unfinished uploads are in the cluster, so any number of gateways
//! serve one directory.
//!
//! A request passes these modules in turn. The crate `s3s` verifies its signature, routes it and speaks XML.
//!
//! | module | task |
//! |---|---|
//! | [`server`] | connections, HTTPS and their limits |
//! | [`normalize`], [`address`] | one form for headers and parameters; the bucket in the host or the path |
//! | [`screen`] | what is refused before the signature is verified |
//! | [`request`], [`chunked`] | the body: its pace and its framing |
//! | [`dispatch`], [`signature`], [`verified`] | the two passes through `s3s` |
//! | [`signature::ordinary`], [`signature_v2`], [`forms`] | the requests that take no first pass |
//! | [`signature::regions`] | signatures for regions that `s3s` refuses |
//! | [`direct`] | the requests that take no second pass |
//! | [`access`], [`keys`], [`rights`] | who may do what; a place among the running requests |
//! | [`settings`], [`configuration`] | how the settings of a bucket are stored, and the operations on them |
//! | [`records`], [`adoption`] | how keys, ACLs and settings withstand copies and restores |
//! | [`policy`], [`acl`], [`cors`], [`lifecycle`] | what those settings mean, without input or output |
//! | [`xml_tree`], [`json_input`] | strict readers for their documents |
//! | [`xml_input`], [`xml_output`] | corrections of the XML that `s3s` reads and writes |
//! | [`service`] | the table of operations |
//! | [`buckets`], [`listing`], [`read`], [`object_attributes`], [`write`](mod@write), [`copy`], [`delete`], [`multipart`] | the operations |
//! | [`store`], [`rotation`], [`uploads`], [`payload`], [`hashing`] | where objects and parts are in the cluster, and how bytes get there |
//! | [`destination`], [`empty_directories`], [`known_directories`] | how a new object gets its key |
//! | [`object_changes`] | how an existing object gets other attributes |
//! | [`attributes`], [`checksums`], [`conditions`], [`encoded_words`], [`errors`], [`part_sizes`] | S3's rules, without input or output |
//!
//! Beside the requests, [`expiry`] applies the lifecycle rules.
//!
//! Invariants:
//! * An object appears whole, with its attributes, after all its checksums were compared, or not at all.
//! * The masters check the condition of a write in the step that makes it.
//! * No copy, restore, rename or link gives back access that was withdrawn through a gateway.
//! * A request is refused if the settings of its bucket cannot be read.
//! * Only CreateBucket creates a bucket.
//! * A change that was admitted runs to its end, even if its client disconnects.
//! * No symlink below the root is followed, so a key never leads out of its bucket.
//! * Memory depends on [`memory::Budget`], not on the size or number of objects.

mod access;
mod acl;
mod address;
mod adoption;
mod args;
mod attributes;
mod buckets;
mod checksums;
mod chunked;
mod conditions;
mod configuration;
mod copy;
mod cors;
mod delete;
mod destination;
mod direct;
mod dispatch;
mod empty_directories;
mod encoded_words;
mod errors;
mod expiry;
mod forms;
mod fuzzing;
mod hashing;
mod headers;
mod json_input;
mod keys;
mod keys_command;
mod known_directories;
mod lifecycle;
mod listing;
mod memory;
mod multipart;
mod normalize;
mod object_attributes;
mod object_changes;
mod part_sizes;
mod payload;
mod policy;
mod read;
mod records;
mod replays;
mod request;
mod rights;
mod rotation;
mod screen;
mod secrets;
mod serve_command;
mod server;
mod service;
mod settings;
mod signature;
mod signature_v2;
mod store;
mod uploads;
mod verified;
mod write;
mod xml_input;
mod xml_output;
mod xml_tree;

use std::process::ExitCode;

use clap::Parser as _;
use gabion_client::terminal::Failure;

use args::{Arguments, Command};
pub use fuzzing::screen_request;

/// Returns the description of the command line, from which manual pages are made.
#[must_use]
pub fn command() -> clap::Command {
    <Arguments as clap::CommandFactory>::command()
}

/// Runs the command that the arguments of this process name, and returns the exit code of the process.
pub fn main() -> ExitCode {
    let Arguments { command, serve, common } = Arguments::parse();
    // A thread for each core: unlike other clients, a gateway parses HTTP and verifies a signature for every request.
    let ended = tokio::runtime::Runtime::new()
        .map_err(|error| Failure::local("start", "the async runtime", &error))
        .and_then(|runtime| match command {
            Some(Command::Keys(keys)) => runtime.block_on(keys_command::run(&common, keys)),
            None => runtime.block_on(serve_command::run(&common, serve)),
        });
    ExitCode::from(ended.err().map_or(0, Failure::print))
}
