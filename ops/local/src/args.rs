//! The command line of `gabion-local`.

use std::net::Ipv4Addr;
use std::path::PathBuf;

use clap::{Args, Parser, Subcommand, value_parser};

const AFTER_HELP: &str = "\
Without a command, gabion-local runs the cluster in the foreground until you press Ctrl-C. It creates the cluster first
if it does not exist yet.

A node that crashes is restarted automatically. A node that you `stop` or `kill` stays down until you `start` it again.
A node also stays down if its configuration, key or data directory is unusable; `status` shows the reason.

gabion-local looks for the server programs in GABION_BIN, then in its own directory, and then on PATH.

Ports, for base port P:
  master N       P+N (clients), P+100+N (other masters), P+50+N (HTTP)
  chunkserver N  P+200+N (data), P+250+N (HTTP)
  S3 gateway     P+500

Examples:
  # Start three masters and three chunkservers in the background
  gabion-local up
  # Configure this shell to use the cluster
  eval \"$(gabion-local env)\"
  # Simulate a crash of master m1
  gabion-local kill m1
  # Start it again
  gabion-local start m1
  # Stop the cluster and keep its data
  gabion-local down";

const UP_HELP: &str = "\
The cluster is created first if it does not exist yet.

Examples:
  # Start three masters and three chunkservers
  gabion-local up
  # Also start an S3 gateway
  gabion-local up --s3
  # Start one master and one chunkserver in /tmp/demo
  gabion-local up --single --dir /tmp/demo";

const ENV_HELP: &str = "\
Examples:
  # Configure the Gabion tools
  eval \"$(gabion-local env)\"
  # Also configure S3 clients; this overrides the shell's AWS credentials
  eval \"$(gabion-local env --s3)\"";

const LOGS_HELP: &str = "\
Examples:
  # Print the log of master m1
  gabion-local logs m1
  # Follow the log of chunkserver c2
  gabion-local logs -f c2";

const REMOVE_HELP: &str = "\
Examples:
  # Show which cluster would be deleted
  gabion-local remove
  # Delete it
  gabion-local remove --apply";

/// Run a complete Gabion cluster on this machine, for evaluation and testing
#[derive(Debug, Parser)]
#[command(name = "gabion-local", version, after_help = AFTER_HELP, disable_help_subcommand = true)]
pub(crate) struct Arguments {
    /// The cluster's directory [env: GABION_DIR] [default: ~/.local/share/gabion/local]
    #[arg(long, global = true)]
    pub(crate) dir: Option<PathBuf>,
    /// Do not restart nodes that crash (applies to the nodes that this command starts)
    #[arg(long, global = true)]
    pub(crate) no_restart: bool,
    #[command(flatten)]
    pub(crate) shape: Shape,
    #[command(subcommand)]
    pub(crate) verb: Option<Verb>,
}

/// What a cluster consists of.
#[derive(Debug, Args)]
#[command(next_help_heading = "Options for a new cluster")]
pub(crate) struct Shape {
    /// Number of masters
    #[arg(long, global = true, value_name = "N", default_value_t = 3, value_parser = value_parser!(u16).range(1..=9))]
    pub(crate) masters: u16,
    /// Number of chunkservers
    #[arg(long, global = true, value_name = "N", default_value_t = 3, value_parser = value_parser!(u16).range(1..=99))]
    pub(crate) chunkservers: u16,
    /// Use one master and one chunkserver
    #[arg(long, global = true, conflicts_with_all = ["masters", "chunkservers"])]
    pub(crate) single: bool,
    /// Number of replicas for new files [default: 3, or the number of chunkservers if there are fewer]
    #[arg(long, global = true, value_name = "N", value_parser = value_parser!(u16).range(1..=10))]
    pub(crate) replicas: Option<u16>,
    /// Require TLS for all connections (the default)
    #[arg(long, global = true)]
    tls: bool,
    /// Do not encrypt connections, which is faster
    #[arg(long, global = true, conflicts_with = "tls")]
    pub(crate) no_tls: bool,
    /// Start of the cluster's port range [default: the first free range, trying 7000, 8000, …]
    #[arg(long, global = true, value_name = "P", value_parser = value_parser!(u16).range(..=65_000))]
    pub(crate) base_port: Option<u16>,
    /// Give a node an address other than 127.0.0.1 (can be repeated)
    #[arg(long = "address", global = true, value_name = "NODE=IP", value_parser = address)]
    pub(crate) addresses: Vec<(String, Ipv4Addr)>,
    /// Add an S3 gateway (a node named `s3`) to a new or existing cluster
    #[arg(long, global = true)]
    pub(crate) s3: bool,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// Start the cluster in the background, and wait until it is ready
    #[command(after_help = UP_HELP)]
    Up,
    /// Stop all nodes without deleting their data
    Down,
    /// Print shell commands that point the Gabion tools at the cluster; add --s3 to configure S3 clients too
    #[command(after_help = ENV_HELP)]
    Env,
    /// Show which nodes are running, followed by the cluster's status
    Status,
    /// Print the name of the current leader
    Leader,
    /// Print the log of a node
    #[command(after_help = LOGS_HELP)]
    Logs {
        #[command(flatten)]
        node: NodeName,
        /// Keep printing new lines as they are logged
        #[arg(short, long)]
        follow: bool,
    },
    /// Start a node
    #[command(after_help = "\
Examples:
  # Start chunkserver c2
  gabion-local start c2")]
    Start(NodeName),
    /// Stop a node gracefully; if it is the leader, it transfers leadership first
    #[command(after_help = "\
Examples:
  # Stop chunkserver c2
  gabion-local stop c2")]
    Stop(NodeName),
    /// Kill a node with SIGKILL
    #[command(after_help = "\
Examples:
  # Simulate a crash of the leader
  gabion-local kill \"$(gabion-local leader)\"")]
    Kill(NodeName),
    /// Create the cluster's keys and configuration files without starting it
    Create,
    /// Stop the cluster and permanently delete it, including all its files
    #[command(after_help = REMOVE_HELP)]
    Remove {
        /// Delete the cluster; without this option, the command only shows what it would do
        #[arg(long)]
        apply: bool,
    },
    /// Supervise a node (used internally by `start`)
    #[command(hide = true)]
    Supervise(NodeName),
}

#[derive(Debug, Args)]
pub(crate) struct NodeName {
    /// The node's name: m1, m2, … for masters, c1, c2, … for chunkservers, or s3 for the gateway
    #[arg(value_name = "NODE")]
    pub(crate) name: String,
}

fn address(text: &str) -> Result<(String, Ipv4Addr), &'static str> {
    text.split_once('=')
        .and_then(|(node, ip)| Some((node.to_owned(), ip.parse().ok()?)))
        .ok_or("expected a node name and an IPv4 address, such as `m1=127.0.0.2`")
}
