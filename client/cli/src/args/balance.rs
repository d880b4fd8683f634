//! The arguments of `gabion admin balance`.

use clap::{Args, Subcommand};

use super::common::PrintingSizes;

#[derive(Debug, Subcommand)]
pub(crate) enum Balance {
    /// Show how full the chunkservers are, and what would be moved between them
    Plan(BalancePlan),
    /// Let replicas be moved from full chunkservers to emptier ones; shows the plan, and acts with --apply
    Start(BalanceSwitch),
    /// Move no replicas any more, and give up those under way; shows the plan, and acts with --apply
    Stop(BalanceSwitch),
}

#[derive(Debug, Args)]
#[command(after_help = "\
Replicas are moved by themselves when a server's used share is farther from the mean of all than balance.threshold in the
masters' settings, until all are within half of it. Servers that are drained, in maintenance, silent or have a failed disk
take no part.")]
pub(crate) struct BalancePlan {
    #[command(flatten)]
    pub(crate) printing: PrintingSizes,
}

#[derive(Debug, Args)]
pub(crate) struct BalanceSwitch {
    /// Do it
    #[arg(long)]
    pub(crate) apply: bool,
}
