//! The arguments of `gabion admin upgrade`.

use clap::{Args, Subcommand};
use gabion_protocol::config::Span;

use super::common::Printing;

#[derive(Debug, Subcommand)]
pub(crate) enum Upgrade {
    /// Show the cluster's feature level, which ones its servers know, and what to do next
    Status(UpgradeStatus),
    /// Name the one server that may be restarted now, or say what the upgrade waits for
    Next(UpgradeNext),
    /// Let the cluster use what the newer release brought, when all servers run it; shows the plan, and acts with --apply
    Finish(UpgradeFinish),
}

#[derive(Debug, Args)]
#[command(after_help = "\
Servers of two releases work together, so you can upgrade them one at a time. The cluster keeps its feature level meanwhile,
and every server can go back to the previous release. When all masters and chunkservers run the newer one, raise the level with
gabion admin upgrade finish. A new cluster does that by itself, unless cluster.level in the masters' settings is lower.")]
pub(crate) struct UpgradeStatus {
    #[command(flatten)]
    pub(crate) printing: Printing,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Run it with the gabion of the new release, do what it says, and repeat. It changes nothing itself. Masters come first, with the
leader last, then the chunkservers, then gabion admin upgrade finish.

It exits with 5 while a server is down or catching up, or while replicas are missing. With --wait TIME it first waits up to that
long for a safe step.

Example:
  gabion admin upgrade next --wait 10m")]
pub(crate) struct UpgradeNext {
    #[arg(from_global)]
    pub(crate) wait: Option<Span>,
    #[command(flatten)]
    pub(crate) printing: Printing,
}

#[derive(Debug, Args)]
#[command(after_help = "\
The level never goes back: from then on no master or chunkserver can run the previous release.")]
pub(crate) struct UpgradeFinish {
    /// Do it
    #[arg(long)]
    pub(crate) apply: bool,
    #[command(flatten)]
    pub(crate) printing: Printing,
}
