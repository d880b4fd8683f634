//! The arguments of `gabion admin server`.

use clap::{Args, Subcommand};
use gabion_protocol::config::Span;

use crate::args::common::PrintingSizes;

#[derive(Debug, Subcommand)]
pub(crate) enum Server {
    /// List the chunkservers with their health, admin state and disk usage
    #[command(visible_alias = "ls")]
    #[command(after_help = "\
Examples:
  # List all chunkservers
  gabion admin server list")]
    List(PrintingSizes),
    /// Show how many replicas a chunkserver stores, and how many of them are still needed
    Show(ServerShow),
    /// Move all replicas off a chunkserver (dry run without --apply)
    Drain(ServerDrain),
    /// Put a chunkserver into maintenance, so that stopping it does not trigger repairs (dry run without --apply)
    Maintenance(ServerMaintenance),
    /// Permanently remove a drained or lost chunkserver (dry run without --apply)
    Remove(ServerRemove),
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Check whether the cluster still needs any replicas on c3
  gabion admin server show c3")]
pub(crate) struct ServerShow {
    /// Name or number of the chunkserver
    #[arg(value_name = "ID")]
    pub(crate) server: String,
    #[command(flatten)]
    pub(crate) printing: PrintingSizes,
}

#[derive(Debug, Args)]
#[command(after_help = "\
A draining chunkserver gets no new replicas. Its replicas are copied to other chunkservers and then
deleted; clients can read them until then. When the chunkserver is empty, remove it, or return it to
service with --cancel.

With --wait, the command shows the progress and succeeds only when the chunkserver is empty. If the
drain is blocked for 30s (or the time in GABION_WAIT), the command fails and reports the reason. With
--wait TIME, it fails when that time is up instead. The drain continues if the command ends early.

Examples:
  # Start a drain and wait for it to finish
  gabion admin server drain c3 --apply --wait
  # Wait for a drain that was started earlier
  gabion admin server drain c3 --wait
  # Return the chunkserver to service
  gabion admin server drain c3 --cancel --apply")]
pub(crate) struct ServerDrain {
    /// Name or number of the chunkserver
    #[arg(value_name = "ID")]
    pub(crate) server: String,
    /// Cancel the drain and return the chunkserver to service
    #[arg(long, conflicts_with = "force")]
    pub(crate) cancel: bool,
    /// Start the drain even if the other chunkservers are too full, or there are too few of them
    #[arg(long)]
    pub(crate) force: bool,
    /// Make the change; without this option, only show the plan
    #[arg(long)]
    pub(crate) apply: bool,
    /// Wait until the chunkserver is empty, and fail if that takes longer than TIME
    // It replaces the common option of this name, which gets its value too.
    #[arg(long, value_name = "TIME")]
    pub(crate) wait: Option<Option<Span>>,
}

#[derive(Debug, Args)]
#[command(after_help = "\
During maintenance, the chunkserver gets no new replicas, and its chunks are not re-replicated while
it is down. If it is still down when the maintenance ends, the cluster treats it as lost.

Examples:
  # Allow 30 minutes for a reboot of c2
  gabion admin server maintenance c2 --for 30m --apply
  # End the maintenance early
  gabion admin server maintenance c2 --end --apply")]
pub(crate) struct ServerMaintenance {
    /// Name or number of the chunkserver
    #[arg(value_name = "ID")]
    pub(crate) server: String,
    /// How long the maintenance lasts, for example 30m
    #[arg(
        long = "for",
        value_name = "TIME",
        required_unless_present = "end",
        conflicts_with = "end"
    )]
    pub(crate) time: Option<Span>,
    /// End the maintenance now
    #[arg(long)]
    pub(crate) end: bool,
    /// Start the maintenance even if some files will be unreadable while the chunkserver is down
    #[arg(long)]
    pub(crate) force: bool,
    /// Make the change; without this option, only show the plan
    #[arg(long)]
    pub(crate) apply: bool,
}

#[derive(Debug, Args)]
#[command(after_help = "\
You cannot remove a chunkserver while the cluster still needs any of its replicas. After the
removal, its number is never reused and its data directories are rejected. To add the machine again,
start the chunkserver with empty directories.

Examples:
  # Remove a chunkserver after draining it
  gabion admin server remove c3 --apply")]
pub(crate) struct ServerRemove {
    /// Name or number of the chunkserver
    #[arg(value_name = "ID")]
    pub(crate) server: String,
    /// Make the change; without this option, only show the plan
    #[arg(long)]
    pub(crate) apply: bool,
}
