//! The arguments of `gabion mirror`.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use gabion_client::ClientTls;
use gabion_protocol::FsPath;
use gabion_protocol::config::{Size, Span};

use super::common::{Printing, remote_path};
use super::transfer::rate;

#[derive(Debug, Subcommand)]
pub(crate) enum Mirror {
    /// Make a directory of this cluster the read-only copy of a directory in another
    Create(Create),
    /// Copy the source's changes to this cluster, once or continuously
    Run(Run),
    /// Show the role, lag and progress of this cluster's mirrors
    Status(Status),
    /// Change the lag at which this cluster reports a mirror
    Set(Set),
    /// Make this copy writable, without contacting the source
    #[command(after_help = "\
Use this when the source is lost. The directory gets the state of the last complete round.

Examples:
  # Take over after the loss of the other site
  gabion mirror promote projects --apply")]
    Promote(Change),
    /// Make this cluster the source, and the other one the target, without losing a write
    #[command(after_help = "\
Run this at the target. Both directories are read-only during the last round.

Examples:
  # Take over before maintenance at the other site
  gabion mirror switch projects --peer-masters m1.example.net:7001 --peer-key-file peer.key --apply")]
    Switch(Switch),
    /// Make this cluster the source again after the other one was promoted
    Failback(Failback),
    /// End a mirror in this cluster, and keep the files
    #[command(after_help = "\
Run this at both sites. To mirror the same directories again later, use `gabion mirror create --adopt`.

Examples:
  # Stop mirroring, and release the mirror's snapshots
  gabion mirror remove projects --apply")]
    Remove(Remove),
}

/// How to reach the other cluster.
#[derive(Debug, Args)]
pub(crate) struct Peer {
    /// Masters of the other cluster, separated by commas
    #[arg(
        long,
        env = "GABION_PEER_MASTERS",
        value_name = "HOST:PORT",
        value_delimiter = ',',
        required = true
    )]
    pub(crate) peer_masters: Vec<String>,
    /// Client key for the other cluster, which needs `manage` on the directory there
    #[arg(long, env = "GABION_PEER_KEY_FILE", value_name = "FILE")]
    pub(crate) peer_key_file: PathBuf,
    /// Like --tls, but for the other cluster
    #[arg(long, env = "GABION_PEER_TLS", value_name = "MODE")]
    pub(crate) peer_tls: Option<ClientTls>,
}

/// How to copy from the other cluster.
#[derive(Debug, Args)]
pub(crate) struct Link {
    #[command(flatten)]
    pub(crate) peer: Peer,
    /// Limit the file data to RATE bytes per second, for example 10M or 500k
    #[arg(long, value_name = "RATE", value_parser = rate, default_value = "0", hide_default_value = true)]
    pub(crate) bwlimit: Size,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Run this at the target. It copies nothing yet; `gabion mirror run` does that.

Examples:
  # Mirror the other cluster's /projects to the same path here
  gabion mirror create projects /projects /projects --peer-masters m1.example.net:7001 --peer-key-file peer.key")]
pub(crate) struct Create {
    /// Name of the mirror, which appears in findings and metrics
    pub(crate) name: String,
    /// Directory in the other cluster
    #[arg(value_parser = remote_path)]
    pub(crate) source: FsPath,
    /// Directory in this cluster, which must be empty or missing unless --adopt is given
    #[arg(value_parser = remote_path)]
    pub(crate) target: FsPath,
    /// Accept a target that has files: save them in a snapshot, keep those that equal the source's, and delete the others
    #[arg(long)]
    pub(crate) adopt: bool,
    /// Report the mirror in both clusters' health when the copy is older than this
    #[arg(long, value_name = "DURATION", default_value = "1h")]
    pub(crate) max_lag: Span,
    #[command(flatten)]
    pub(crate) peer: Peer,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Run this at the target. It continues an interrupted round. Without --once, it retries after errors,
and it waits while this cluster is the source.

Examples:
  # Keep the copy up to date with at most 50 MiB per second
  gabion mirror run projects --bwlimit 50M --peer-masters m1.example.net:7001 --peer-key-file peer.key")]
pub(crate) struct Run {
    /// Name of the mirror
    pub(crate) name: String,
    /// Exit as soon as the copy is up to date
    #[arg(long)]
    pub(crate) once: bool,
    /// Time from the start of one round to the start of the next
    #[arg(long, value_name = "DURATION", default_value = "5m", conflicts_with = "once")]
    pub(crate) every: Span,
    /// Roll an unfinished round back, and begin with a new snapshot of the source
    #[arg(long, requires = "once")]
    pub(crate) start_over: bool,
    #[command(flatten)]
    pub(crate) link: Link,
    #[command(flatten)]
    pub(crate) printing: Printing,
}

#[derive(Debug, Args)]
#[command(after_help = "\
The lag is the age of the newest state that both clusters have.

Examples:
  # Show all mirrors
  gabion mirror status")]
pub(crate) struct Status {
    /// Show only this mirror
    pub(crate) name: Option<String>,
    #[command(flatten)]
    pub(crate) printing: Printing,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Allow for a mirror that runs only at night
  gabion mirror set projects --max-lag 26h")]
pub(crate) struct Set {
    /// Name of the mirror
    pub(crate) name: String,
    /// Report the mirror in this cluster's health when the copy is older than this
    #[arg(long, value_name = "DURATION")]
    pub(crate) max_lag: Span,
}

#[derive(Debug, Args)]
pub(crate) struct Change {
    /// Name of the mirror
    pub(crate) name: String,
    /// Make the change; without this option, only show the plan
    #[arg(long)]
    pub(crate) apply: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Remove {
    #[command(flatten)]
    pub(crate) change: Change,
    /// Leave the changes and temporary entries of an unfinished round in place
    #[arg(long)]
    pub(crate) no_rollback: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Switch {
    #[command(flatten)]
    pub(crate) change: Change,
    #[command(flatten)]
    pub(crate) link: Link,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Run this at the former source. Its changes that never reached the other cluster are kept in a snapshot.

Examples:
  # Return to this site
  gabion mirror failback projects --peer-masters m4.example.net:7001 --peer-key-file peer.key --apply")]
pub(crate) struct Failback {
    #[command(flatten)]
    pub(crate) switch: Switch,
    /// Only become the target of the other cluster; you can switch later
    #[arg(long)]
    pub(crate) follow: bool,
}
