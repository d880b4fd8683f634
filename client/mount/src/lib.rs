//! The program `gabion-mount`: shows a directory of a Gabion cluster as a local one, through FUSE. `docs/use/mount.md` says
//! what it promises.
//!
//! | module | task |
//! |---|---|
//! | [`program`] | the command line, signals, and going into the background |
//! | [`serve`], [`mount_table`] | the mount from its start to its end; what is mounted where |
//! | [`session`], [`kernel`] | the only modules that name `fuser`: requests of the kernel, and notices to it |
//! | [`waiting`], [`errors`] | how a request ends that the cluster does not serve |
//! | [`caller`] | the system call and the path behind a lookup, which decide how many queries it needs |
//! | [`filesystem`] | what each request does |
//! | [`mod@file`] | an open file: buffered writes, read-ahead, and keeping the kernel's pages true |
//! | [`locks`] | file locks across machines, and the fence around programs that have lost one |
//! | [`write_back`] | delegated directories, in which changes are queued |
//! | [`context`], [`nodes`], [`cache`], [`attributes`] | what all requests share |
//! | [`space`], [`times`] | whether a write may be buffered; the clock, and times that do not move when a write is flushed |
//! | [`list_ahead`], [`files_ahead`], [`recent_content`], [`recent_listings`] | saving the queries of `stat`, the wait for small files, and repeated listings |
//! | [`recent_lookups`] | opening a file that another client has just removed or replaced |
//! | [`name_encoding`] | names that are not UTF-8 |
//!
//! Invariants:
//! * Outside of delegations, the masters resolve every component of a path that a program opens, enters or changes. Only `stat`
//!   gives results from cached names.
//! * The changes of a file are committed in the order in which they were flushed, and none after one that failed.
//! * `fsync` and `close` succeed only if all that was written through their handle is durable. With `--write-back`, `close`
//!   needs it only to be queued.
//! * Memory grows with what is open, not with the number of live files that were seen.

mod attributes;
mod cache;
mod caller;
mod context;
mod errors;
mod file;
mod files_ahead;
mod filesystem;
mod kernel;
mod list_ahead;
mod locks;
mod mount_table;
mod name_encoding;
mod nodes;
mod program;
mod recent_content;
mod recent_listings;
mod recent_lookups;
mod serve;
mod session;
mod space;
mod times;
mod waiting;
mod write_back;

use std::ffi::OsString;
use std::process::ExitCode;

use clap::{CommandFactory as _, Parser as _};
use gabion_client::terminal::Failure;

use program::args::Arguments;
use program::{background, helper};

/// Does what the arguments of this process ask for, and returns the exit code of the process.
pub fn main() -> ExitCode {
    let words: Vec<OsString> = std::env::args_os().collect();
    let is_helper = helper::is_called(&words);
    let ended = match is_helper {
        true => helper::translate(&words).and_then(|words| words.map_or(Ok(0), |words| run(&words))),
        false => run(&words),
    };
    let code = ended.unwrap_or_else(Failure::print);
    ExitCode::from(if is_helper && code != 0 { helper::FAILED } else { code })
}

/// Returns the description of the command line, from which its manual page is made.
#[must_use]
pub fn command() -> clap::Command {
    Arguments::command()
}

fn run(words: &[OsString]) -> Result<u8, Failure> {
    let arguments = Arguments::parse_from(words);
    if arguments.unmount {
        mount_table::unmount(arguments.mountpoint(), arguments.lazy, arguments.wait_for_queue()).map(|()| 0)
    } else if arguments.remount {
        mount_table::remount(arguments.mountpoint(), arguments.read_only, &arguments.flags).map(|()| 0)
    } else if arguments.foreground || background::is_child() {
        serve::run(&arguments).map(|()| 0)
    } else {
        background::start(&words[1..])
    }
}
