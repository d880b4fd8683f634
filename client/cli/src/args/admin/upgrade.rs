//! The arguments of `gabion admin upgrade`.

use clap::{Args, Subcommand};
use gabion_protocol::config::Span;

use super::access::Applying;
use crate::args::common::Printing;

#[derive(Debug, Subcommand)]
pub(crate) enum Upgrade {
    /// Show the cluster's feature level, the levels that each server supports, and the next step
    #[command(after_help = "\
Servers running the old and new releases are compatible, so you can upgrade them one at a time.
During the upgrade the cluster keeps its feature level, and you can roll any server back. When all
masters and chunkservers run the new release, raise the level with `gabion admin upgrade finish`.

A new cluster begins at the highest level.

Examples:
  # Check how far an upgrade has progressed
  gabion admin upgrade status")]
    Status(Printing),
    /// Show which server to upgrade next, or why you need to wait
    Next(UpgradeNext),
    /// Raise the feature level once all servers run the new release (dry run without --apply)
    #[command(after_help = "\
This enables the features of the new release and cannot be undone. Afterwards, no master or
chunkserver can run the previous release. The command fails if a server runs an older release than
this program.

Examples:
  # Show what finishing would do
  gabion admin upgrade finish
  # Finish the upgrade
  gabion admin upgrade finish --apply")]
    Finish(Applying),
}

#[derive(Debug, Args)]
#[command(after_help = "\
Run this command with the new release of `gabion`, follow the instructions that it prints, and
repeat. The command itself changes nothing. It guides you through upgrading the followers, the
leader and the chunkservers in that order, then tells you to run `gabion admin upgrade finish`.

It exits with code 5 while a server is down or catching up, or while replicas are missing. With
--wait TIME, it first waits up to that long for the next step to become safe.

Examples:
  # Wait up to ten minutes until the next server can be restarted safely
  gabion admin upgrade next --wait 10m")]
pub(crate) struct UpgradeNext {
    #[arg(from_global)]
    pub(crate) wait: Option<Span>,
    #[command(flatten)]
    pub(crate) printing: Printing,
}
