//! The arguments of `gabion admin root`.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use gabion_protocol::config::Span;

use super::access::Applying;
use crate::args::Printing;

#[derive(Debug, Subcommand)]
pub(crate) enum Root {
    /// Replace the root key: do the next steps, and show the next command to run
    #[command(after_help = "\
Run this command, follow the instructions that it prints, and repeat until it says that no rotation
is in progress. You can interrupt it at any time. It changes only the files in --dir.

It exits with code 5 while no server can be restarted safely. With --wait TIME, it first waits up
to that long.

Examples:
  # Start a rotation
  gabion admin root rotate --dir cluster --start
  # Continue it
  gabion admin root rotate --dir cluster --wait 10m")]
    Rotate(RootRotate),
    /// Show which root keys the masters hold, and who still uses the old one
    #[command(after_help = "\
Examples:
  # See what is left to do before the old root key can be retired
  gabion admin root status")]
    Status(Printing),
    /// Permanently refuse every key that was issued from the old root key
    #[command(after_help = "\
Every master must be running with the new root key. Every chunkserver must use a key that was issued from it, and so must
you. If other old keys have been used within the last day, you also need --force.

Examples:
  # Check whether the old root key can be retired; add --apply to retire it
  gabion admin root retire")]
    Retire(RootRetire),
}

#[derive(Debug, Args)]
pub(crate) struct RootRotate {
    /// The directory that `gabion-master cluster new` created
    #[arg(long, value_name = "DIR")]
    pub(crate) dir: PathBuf,
    /// Create the next root key, unless a rotation is already in progress
    #[arg(long)]
    pub(crate) start: bool,
    #[arg(from_global)]
    pub(crate) wait: Option<Span>,
    #[command(flatten)]
    pub(crate) printing: Printing,
}

#[derive(Debug, Args)]
pub(crate) struct RootRetire {
    /// Retire the root key even if clients or operators have recently used keys that were issued from it
    #[arg(long)]
    pub(crate) force: bool,
    #[command(flatten)]
    pub(crate) applying: Applying,
}
