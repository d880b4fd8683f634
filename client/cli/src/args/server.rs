//! The arguments of `gabion admin server`.

use clap::{Args, Subcommand};
use gabion_protocol::config::Span;

use super::common::PrintingSizes;

#[derive(Debug, Subcommand)]
pub(crate) enum Server {
    /// List the chunkservers and what they are there for
    #[command(visible_alias = "ls")]
    List(PrintingSizes),
    /// Show what a chunkserver holds, and how far it is from being empty
    Show(ServerShow),
    /// Have all replicas of a chunkserver made anew elsewhere; shows the plan, and acts with --apply
    Drain(ServerDrain),
    /// Hold repair back while a chunkserver is away; shows the plan, and acts with --apply
    Maintenance(ServerMaintenance),
    /// Remove a chunkserver that was drained, or is lost, for ever; shows the plan, and acts with --apply
    Remove(ServerRemove),
}

#[derive(Debug, Args)]
pub(crate) struct ServerShow {
    /// The server, by name or number
    #[arg(value_name = "ID")]
    pub(crate) server: String,
    #[command(flatten)]
    pub(crate) printing: PrintingSizes,
}

#[derive(Debug, Args)]
#[command(after_help = "\
A server that is being drained gets no new replicas. Its replicas are copied to other servers and then deleted; clients can read
them until then. When it is empty, remove it, or put it back into service with --cancel.

With --wait, the command shows the progress and returns when the server is empty. It fails with the reason if the drain is blocked
for 30s (GABION_WAIT). The drain continues if you interrupt the command.

Examples:
  gabion admin server drain c3 --apply --wait    start the drain and wait for it
  gabion admin server drain c3 --wait            wait for a drain that was started earlier")]
pub(crate) struct ServerDrain {
    /// The server, by name or number
    #[arg(value_name = "ID")]
    pub(crate) server: String,
    /// Put it back into service
    #[arg(long, conflicts_with = "force")]
    pub(crate) cancel: bool,
    /// Also if the others have too little room now, or are too few
    #[arg(long)]
    pub(crate) force: bool,
    /// Do it
    #[arg(long)]
    pub(crate) apply: bool,
    /// Wait until the server is empty. With a TIME, only set how long to try while the cluster is unavailable
    // It replaces the common option of this name, whose meaning with a value is released.
    #[arg(long, value_name = "TIME")]
    wait: Option<Option<Span>>,
}

impl ServerDrain {
    /// Returns whether the command waits for the end of the drain.
    pub(crate) fn waits(&self) -> bool {
        self.wait == Some(None)
    }
}

#[derive(Debug, Args)]
#[command(after_help = "\
Until the time is over the server's replicas count although it is silent, and it gets no new ones. After that, a server
that is still away is lost like any other.")]
pub(crate) struct ServerMaintenance {
    /// The server, by name or number
    #[arg(value_name = "ID")]
    pub(crate) server: String,
    /// How long, for example 30m
    #[arg(
        long = "for",
        value_name = "TIME",
        required_unless_present = "end",
        conflicts_with = "end"
    )]
    pub(crate) time: Option<Span>,
    /// End it now
    #[arg(long)]
    pub(crate) end: bool,
    /// Also if some files cannot be read meanwhile
    #[arg(long)]
    pub(crate) force: bool,
    /// Do it
    #[arg(long)]
    pub(crate) apply: bool,
}

#[derive(Debug, Args)]
#[command(after_help = "\
A removed server's number is never used again, and its directory cannot come back: start it with an empty one to have it
join anew. What holds a replica that is needed is not removed.")]
pub(crate) struct ServerRemove {
    /// The server, by name or number
    #[arg(value_name = "ID")]
    pub(crate) server: String,
    /// Do it
    #[arg(long)]
    pub(crate) apply: bool,
}
