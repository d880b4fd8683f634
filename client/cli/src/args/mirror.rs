//! The arguments of `gabion mirror`.

use std::path::PathBuf;

use clap::{ArgGroup, Args, Subcommand};
use gabion_client::ClientTls;
use gabion_client::terminal::Failure;
use gabion_protocol::FsPath;
use gabion_protocol::config::{Size, Span};

use super::common::{Printing, remote_path};
use super::files::transfer::rate;

#[derive(Debug, Subcommand)]
pub(crate) enum Mirror {
    /// Make a directory of this cluster the read-only copy of a directory in another
    Create(Create),
    /// Copy the source's changes to this cluster, once or continuously
    Run(Run),
    /// Show the role, lag, progress and problems of this cluster's mirrors
    Status(Status),
    /// Change the settings of a mirror in this cluster
    Set(Set),
    /// Replace the data that this cluster has lost with the other cluster's copy
    Repair(Repair),
    /// Take over the other site's keys, quotas, schedules and S3 settings with each round
    Takeover(Takeover),
    /// Check whether people could work here after a promotion, and name what would be missing
    Check(Check),
    /// Let people try a writable copy of this target, while the mirror keeps running
    Rehearse(Rehearse),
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
  gabion mirror switch projects --peer-masters m1.example.net:7001 --peer-key-file peer-admin.key --apply")]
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
    /// Client key for the other cluster, which needs `manage` on the directory there; to run or repair, `read` is enough for the key of --allow-key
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
  gabion mirror create projects /projects /projects --peer-masters m1.example.net:7001 --peer-key-file peer-admin.key")]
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
    /// In both clusters, let the client key NAME copy from the mirror with only `read` on the directory
    #[arg(long, value_name = "NAME")]
    pub(crate) allow_key: Option<String>,
    #[command(flatten)]
    pub(crate) peer: Peer,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Run this at the target. It continues an interrupted round. Without --once, it retries after errors,
and reads the key files again before each round. While this cluster is the source, it repairs lost
data from the target, and reports if the other site is writable too.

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
  gabion mirror set projects --max-lag 26h
  # Let the other site use a key that can only read
  gabion mirror set projects --allow-key peer")]
#[command(group(ArgGroup::new("setting").required(true).multiple(true)))]
pub(crate) struct Set {
    /// Name of the mirror
    pub(crate) name: String,
    /// Report the mirror in this cluster's health when the copy is older than this
    #[arg(long, value_name = "DURATION", group = "setting")]
    pub(crate) max_lag: Option<Span>,
    /// Let the client key NAME copy from this end with only `read` on the directory; '' allows none
    #[arg(long, value_name = "NAME", group = "setting")]
    pub(crate) allow_key: Option<String>,
    /// Stop reporting that another directory has taken the former path of this one
    #[arg(long, group = "setting")]
    pub(crate) accept_move: bool,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Run this at the damaged site, which may be the source or the target. It repairs the files of the last
complete round. `gabion mirror run` does the same automatically.

Examples:
  # Fetch the files that this cluster has lost
  gabion mirror repair projects --peer-masters m4.example.net:7001 --peer-key-file peer.key")]
pub(crate) struct Repair {
    /// Name of the mirror
    pub(crate) name: String,
    #[command(flatten)]
    pub(crate) link: Link,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Run this at the target, with operator keys of both clusters. The keys stay inactive until an operator
promotes the mirror, and then work only in its directory.

Examples:
  # Prepare this site for the teams of the other one
  gabion mirror takeover projects --peer-masters m1.example.net:7001 --peer-key-file peer-admin.key --apply
  # Include the access keys and bucket policies of the gateway at /s3
  gabion mirror takeover buckets --s3 --peer-masters m1.example.net:7001 --peer-key-file peer-admin.key --apply")]
pub(crate) struct Takeover {
    #[command(flatten)]
    pub(crate) change: Change,
    /// Include the S3 gateway that has this root at the other site
    #[arg(long, value_name = "ROOT", value_parser = remote_path, num_args = 0..=1, require_equals = true, default_missing_value = "/s3")]
    pub(crate) s3: Option<FsPath>,
    /// Client keys that the mirror itself uses at either site, and that are not taken over
    #[arg(long, value_name = "NAME", value_delimiter = ',', default_value = "mirror")]
    pub(crate) except_keys: Vec<String>,
    /// Stop taking anything over in this cluster, without contacting the other one
    #[arg(long, conflicts_with = "s3")]
    pub(crate) off: bool,
    #[command(flatten)]
    pub(crate) peer: OperatedPeer,
}

/// How to reach the other cluster as its operator. `--off` does not need that.
#[derive(Debug, Args)]
pub(crate) struct OperatedPeer {
    /// Masters of the other cluster, separated by commas
    #[arg(long, env = "GABION_PEER_MASTERS", value_name = "HOST:PORT", value_delimiter = ',')]
    peer_masters: Vec<String>,
    /// Operator key of the other cluster
    #[arg(long, env = "GABION_PEER_KEY_FILE", value_name = "FILE")]
    peer_key_file: Option<PathBuf>,
}

impl OperatedPeer {
    pub(crate) fn required(self) -> Result<Peer, Failure> {
        match self.peer_key_file.filter(|_| !self.peer_masters.is_empty()) {
            Some(peer_key_file) => Ok(Peer {
                peer_masters: self.peer_masters,
                peer_key_file,
                peer_tls: Some(ClientTls::Require),
            }),
            None => Err(Failure::usage(
                "the other cluster is not given",
                "add --peer-masters, and --peer-key-file with an operator key of that cluster",
            )),
        }
    }
}

#[derive(Debug, Args)]
#[command(after_help = "\
Run this at the target. It does not contact the source. The exit code is 4 if it finds a problem.

Examples:
  # See whether the teams could work here
  gabion mirror check projects")]
pub(crate) struct Check {
    /// Name of the mirror
    pub(crate) name: String,
    #[command(flatten)]
    pub(crate) printing: Printing,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Run this at the target, with an operator key. It prints the path of the copy, which is below /rehearsal-NAME.

Examples:
  # Let the teams try the last complete round
  gabion mirror rehearse projects
  # Delete everything that they have done there
  gabion mirror rehearse projects --end")]
pub(crate) struct Rehearse {
    /// Name of the mirror
    pub(crate) name: String,
    /// End the rehearsal, and delete its copy permanently
    #[arg(long)]
    pub(crate) end: bool,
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
After a restore of the masters or an unfinished switch, it also makes a source writable again.

Examples:
  # Return to this site
  gabion mirror failback projects --peer-masters m4.example.net:7001 --peer-key-file peer-admin.key --apply")]
pub(crate) struct Failback {
    #[command(flatten)]
    pub(crate) switch: Switch,
    /// Only become the target of the other cluster; you can switch later
    #[arg(long)]
    pub(crate) follow: bool,
}
