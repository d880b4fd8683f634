//! The arguments of `gabion admin balance`.

use clap::{Args, Subcommand};

use crate::args::common::PrintingSizes;

#[derive(Debug, Subcommand)]
pub(crate) enum Balance {
    /// Show each chunkserver's utilisation and how much data rebalancing would move
    #[command(after_help = "\
A chunkserver's utilisation is its used space divided by its capacity. Rebalancing starts
automatically when a chunkserver's utilisation differs from the cluster's mean by more than the
`balance.threshold` setting. It stops when every difference is within half of that threshold.

Rebalancing skips chunkservers that are draining, in maintenance or unresponsive, and those with a
failed disk.

Examples:
  # Check how evenly the chunkservers are filled
  gabion admin balance plan")]
    Plan(PrintingSizes),
    /// Turn automatic rebalancing on (dry run without --apply)
    #[command(after_help = "\
Examples:
  # Turn rebalancing back on
  gabion admin balance start --apply")]
    Start(BalanceSwitch),
    /// Turn automatic rebalancing off, and abort the moves in progress (dry run without --apply)
    #[command(after_help = "\
Rebalancing stays off until you start it again, even if the leader changes.

Examples:
  # Turn rebalancing off
  gabion admin balance stop --apply")]
    Stop(BalanceSwitch),
}

#[derive(Debug, Args)]
pub(crate) struct BalanceSwitch {
    /// Make the change; without this option, only show the plan
    #[arg(long)]
    pub(crate) apply: bool,
}
