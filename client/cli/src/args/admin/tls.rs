//! The arguments of `gabion admin tls`.

use clap::{Args, Subcommand};

use super::access::Applying;
use crate::args::Printing;

#[derive(Debug, Subcommand)]
pub(crate) enum Tls {
    /// Show the TLS mode, and the keys that still connect without TLS
    #[command(after_help = "\
Examples:
  # See which keys have connected without TLS
  gabion admin tls status")]
    Status(Printing),
    /// Encrypt all connections, even if keys have recently connected without TLS
    #[command(after_help = "\
Open connections are replaced without interrupting their work.

Examples:
  # Turn TLS on in a cluster that was upgraded
  gabion admin tls prefer --apply")]
    Prefer(Applying),
    /// Encrypt all connections
    #[command(after_help = "\
The command is refused if a key has connected without TLS within the last day, unless you add --force.

Examples:
  # Refuse every connection without TLS
  gabion admin tls require --apply")]
    Require(TlsRequire),
    /// Stop encrypting connections, except those of clients that insist on TLS
    #[command(after_help = "\
Examples:
  # Turn TLS off on a network that you trust
  gabion admin tls off --apply")]
    Off(Applying),
}

#[derive(Debug, Args)]
pub(crate) struct TlsRequire {
    /// Require TLS even if keys have recently connected without it
    #[arg(long)]
    pub(crate) force: bool,
    #[command(flatten)]
    pub(crate) change: Applying,
}
