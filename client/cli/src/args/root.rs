//! The arguments of `gabion admin root`.

use clap::{Args, Subcommand};

use super::Printing;

#[derive(Debug, Subcommand)]
pub(crate) enum Root {
    /// Show which root keys the masters hold, and who still uses the old one
    #[command(after_help = "\
Examples:
  # See what is left to do before the old root key can be retired
  gabion admin root status")]
    Status(RootStatus),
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
pub(crate) struct RootStatus {
    #[command(flatten)]
    pub(crate) printing: Printing,
}

#[derive(Debug, Args)]
pub(crate) struct RootRetire {
    /// Retire the root key even if clients or operators have recently used keys that were issued from it
    #[arg(long)]
    pub(crate) force: bool,
    /// Make the change; without this option, only show the plan
    #[arg(long)]
    pub(crate) apply: bool,
    #[command(flatten)]
    pub(crate) printing: Printing,
}
