//! The arguments of `gabion admin health` and `gabion admin events`.

use clap::{Args, Subcommand};
use gabion_protocol::config::Span;
use gabion_protocol::health::{CHECKS, Check};

use crate::args::common::Printing;

#[derive(Debug, Args)]
#[command(after_help = "\
The command also works when there is no leader. With --wait TIME, it first waits up to that long for
the cluster to become healthy and for repairs to finish.

The exit code is 0 if the cluster is healthy, and 8 if there are warnings. If there are errors, it
is 5 (unavailable), 7 (data damaged or missing) or 9 (no space).

Examples:
  # Check the cluster's health
  gabion admin health
  # Wait up to ten minutes for the cluster to recover, for example after a restart
  gabion admin health --wait 10m
  # Look up what a finding means
  gabion admin health --explain SERVER_LOST")]
pub(crate) struct Health {
    #[command(subcommand)]
    pub(crate) muting: Option<Muting>,
    /// List every affected master, chunkserver and disk; also show full details of muted findings and notes
    #[arg(long)]
    pub(crate) detail: bool,
    /// Explain a finding and how to fix it, without contacting the cluster
    #[arg(long, value_name = "CODE", value_parser = check, conflicts_with_all = ["detail", "output"])]
    pub(crate) explain: Option<&'static Check>,
    #[arg(from_global)]
    pub(crate) wait: Option<Span>,
    #[command(flatten)]
    pub(crate) printing: Printing,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Muting {
    /// Mute a finding for a while, or until it gets worse
    #[command(after_help = "\
A muted finding is still listed, but does not affect the cluster's health or the exit code. You can
only mute a finding that is currently active.

Examples:
  # Mute the warning about a lost chunkserver for two hours
  gabion admin health mute SERVER_LOST --for 2h")]
    Mute {
        /// Code of the finding, for example SERVER_LOST
        #[arg(value_name = "CODE", value_parser = check)]
        check: &'static Check,
        /// How long to mute the finding, at most 30d
        #[arg(long = "for", value_name = "TIME")]
        span: Span,
    },
    /// Unmute a finding
    #[command(after_help = "\
Examples:
  # Unmute a finding before its mute expires
  gabion admin health unmute SERVER_LOST")]
    Unmute {
        /// Code of the finding, for example SERVER_LOST
        #[arg(value_name = "CODE", value_parser = check)]
        check: &'static Check,
    },
}

#[derive(Debug, Args)]
#[command(after_help = "\
Events include leader elections, chunkserver restarts, health findings, and changes made by
operators.

Examples:
  # Show events from the last 24 hours
  gabion admin events --since 1d
  # Follow new events as JSON
  gabion admin events -f -o jsonl")]
pub(crate) struct Events {
    /// Keep printing new events until interrupted
    #[arg(short, long)]
    pub(crate) follow: bool,
    /// Show all events that are less than TIME old, for example 1d
    #[arg(long, value_name = "TIME", conflicts_with = "lines")]
    pub(crate) since: Option<Span>,
    /// Show the N most recent events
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
