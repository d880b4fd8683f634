//! The arguments of `gabion admin upgrade`.

use clap::{Args, Subcommand};

use super::common::Printing;

#[derive(Debug, Subcommand)]
pub(crate) enum Upgrade {
    /// Show the cluster's feature level, which ones its servers know, and what to do next
    Status(UpgradeStatus),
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
The level never goes back: from then on no master or chunkserver can run the previous release.")]
pub(crate) struct UpgradeFinish {
    /// Do it
    #[arg(long)]
    pub(crate) apply: bool,
    #[command(flatten)]
    pub(crate) printing: Printing,
}
