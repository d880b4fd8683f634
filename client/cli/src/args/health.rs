//! The arguments of `gabion admin health` and `gabion admin events`.

use clap::{Args, Subcommand};
use gabion_protocol::config::Span;
use gabion_protocol::health::{CHECKS, Check};

use super::common::Printing;

#[derive(Debug, Args)]
#[command(after_help = "\
With --wait TIME it first waits up to that long until all is well and repaired.
Exit code: 0 if all is well, 8 with warnings; with errors 5 (not available), 7 (data) or 9 (no space).")]
pub(crate) struct Health {
    #[command(subcommand)]
    pub(crate) muting: Option<Muting>,
    /// Name each master, chunkserver and disk concerned, and explain notes too
    #[arg(long)]
    pub(crate) detail: bool,
    /// Say what a finding means and what to do; needs no cluster
    #[arg(long, value_name = "CODE", value_parser = check, conflicts_with_all = ["detail", "output"])]
    pub(crate) explain: Option<&'static Check>,
    #[arg(from_global)]
    pub(crate) wait: Option<Span>,
    #[command(flatten)]
    pub(crate) printing: Printing,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Muting {
    /// Let a finding not count for a while, or until it gets worse
    Mute {
        /// The finding, for example SERVER_LOST
        #[arg(value_name = "CODE", value_parser = check)]
        check: &'static Check,
        /// For how long, at most 30d
        #[arg(long = "for", value_name = "TIME")]
        span: Span,
    },
    /// Let a muted finding count again
    Unmute {
        /// The finding
        #[arg(value_name = "CODE", value_parser = check)]
        check: &'static Check,
    },
}

#[derive(Debug, Args)]
pub(crate) struct Events {
    /// Go on as events happen, until interrupted
    #[arg(short, long)]
    pub(crate) follow: bool,
    /// All events of the last TIME, for example 1d
    #[arg(long, value_name = "TIME", conflicts_with = "lines")]
    pub(crate) since: Option<Span>,
    /// The newest N events
    #[arg(short = 'n', long, value_name = "N", default_value_t = 50)]
    pub(crate) lines: u32,
    #[command(flatten)]
    pub(crate) printing: Printing,
}

/// Parses the code of a finding.
fn check(code: &str) -> Result<&'static Check, String> {
    Check::named(code).ok_or_else(|| {
        let codes: Vec<_> = CHECKS.iter().map(|check| check.code).collect();
        format!("expected one of {}", codes.join(", "))
    })
}
