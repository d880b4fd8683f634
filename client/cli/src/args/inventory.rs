//! Arguments of `gabion admin inventory`.

use clap::{Args, Subcommand};

use super::common::Printing;

#[derive(Debug, Subcommand)]
pub(crate) enum Inventory {
    /// Show how what each chunkserver holds compares with what the masters know
    Status(Printing),
    /// Accept that more of a chunkserver's replicas are unknown to the masters than they believe: the replicas may be removed
    Accept(InventoryAccept),
}

#[derive(Debug, Args)]
pub(crate) struct InventoryAccept {
    /// The chunkserver, by name or number
    #[arg(value_name = "ID")]
    pub(crate) server: String,
    /// Do it; without, only say what would be done
    #[arg(long)]
    pub(crate) apply: bool,
}
