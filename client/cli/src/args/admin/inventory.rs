//! Arguments of `gabion admin inventory`.

use clap::{Args, Subcommand};

use crate::args::common::Printing;

#[derive(Debug, Subcommand)]
pub(crate) enum Inventory {
    /// Show whether each chunkserver's replicas match the masters' metadata
    #[command(after_help = "\
Examples:
  # Check for missing or unknown replicas
  gabion admin inventory status")]
    Status(Printing),
    /// Approve deleting many replicas that the masters have no record of (dry run without --apply)
    Accept(InventoryAccept),
}

#[derive(Debug, Args)]
#[command(after_help = "\
A replica is unknown if the masters have no record of it. Unknown replicas are normally deleted
once the `inventory.keep_unknown` period has passed. As a safeguard, deletion is paused if a
chunkserver has more than ten unknown replicas and they make up more than 1% of its replicas. This
command resumes the deletion. Run it only if you know where the replicas came from, such as an old
disk that was reconnected.

Examples:
  # Show how many replicas on c1 would be deleted
  gabion admin inventory accept c1
  # Allow them to be deleted
  gabion admin inventory accept c1 --apply")]
pub(crate) struct InventoryAccept {
    /// Name or number of the chunkserver
    #[arg(value_name = "ID")]
    pub(crate) server: String,
    /// Make the change; without this option, only show the plan
    #[arg(long)]
    pub(crate) apply: bool,
}
