//! The command line of `gabion-local`.

use std::net::Ipv4Addr;
use std::path::PathBuf;

use clap::{Args, Parser, Subcommand, value_parser};

const AFTER_HELP: &str = "\
Without a command it runs the cluster until Ctrl-C, and makes it first if it is new.

A node that dies is started again. One that was ended by `stop` or `kill` stays down until `start`, and so does one whose
settings, key or directory cannot be used: `status` says why.

With base port P, master N listens on P+N, P+100+N and P+50+N (HTTP), chunkserver N on P+200+N and P+250+N (HTTP), and the S3
gateway on P+500. The servers' programs are taken from GABION_BIN, from beside this program, or from PATH.";

/// Runs a whole Gabion cluster on this machine, for trying it and for tests.
#[derive(Debug, Parser)]
#[command(name = "gabion-local", version, after_help = AFTER_HELP, disable_help_subcommand = true)]
pub(crate) struct Arguments {
    /// Where the cluster lives [env: GABION_DIR] [default: ~/.local/share/gabion/local]
    #[arg(long, global = true)]
    pub(crate) dir: Option<PathBuf>,
    /// Leave the nodes that this command starts down if they die
    #[arg(long, global = true)]
    pub(crate) no_restart: bool,
    #[command(flatten)]
    pub(crate) shape: Shape,
    #[command(subcommand)]
    pub(crate) verb: Option<Verb>,
}

/// What a cluster consists of.
#[derive(Debug, Args)]
#[command(next_help_heading = "Options of a new cluster")]
pub(crate) struct Shape {
    /// How many masters
    #[arg(long, global = true, value_name = "N", default_value_t = 3, value_parser = value_parser!(u16).range(1..=9))]
    pub(crate) masters: u16,
    /// How many chunkservers
    #[arg(long, global = true, value_name = "N", default_value_t = 3, value_parser = value_parser!(u16).range(1..=99))]
    pub(crate) chunkservers: u16,
    /// One master and one chunkserver
    #[arg(long, global = true, conflicts_with_all = ["masters", "chunkservers"])]
    pub(crate) single: bool,
    /// Replicas of new files [default: 3, or one on each chunkserver if there are fewer]
    #[arg(long, global = true, value_name = "N", value_parser = value_parser!(u16).range(1..=10))]
    pub(crate) replicas: Option<u16>,
    /// Where its ports begin [default: the first of 7000, 8000, … from which they are free]
    #[arg(long, global = true, value_name = "P", value_parser = value_parser!(u16).range(..=65_000))]
    pub(crate) base_port: Option<u16>,
    /// The address of a node, if not 127.0.0.1; may be repeated
    #[arg(long = "address", global = true, value_name = "NODE=IP", value_parser = address)]
    pub(crate) addresses: Vec<(String, Ipv4Addr)>,
    /// Add an S3 gateway, the node s3; also to a cluster that exists
    #[arg(long, global = true)]
    pub(crate) s3: bool,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// Start the cluster in the background, and wait until it serves
    Up,
    /// Stop every node; the data stays
    Down,
    /// Point the tools at the cluster: eval "$(gabion-local env)"; with --s3, S3 clients too
    Env,
    /// Show what runs, and what the masters say
    Status,
    /// Print the node that leads
    Leader,
    /// Print the log of a node
    Logs {
        #[command(flatten)]
        node: NodeName,
        /// Go on printing what is added
        #[arg(short, long)]
        follow: bool,
    },
    /// Start a node
    Start(NodeName),
    /// Stop a node gracefully; a leading master hands over first
    Stop(NodeName),
    /// Kill a node with SIGKILL
    Kill(NodeName),
    /// Write keys and settings, and start nothing
    Create,
    /// Stop the cluster and delete it with all its files
    Remove {
        /// Do it; without this, only say what would be done
        #[arg(long)]
        apply: bool,
    },
    /// Be the supervisor of a node, as `start` runs it
    #[command(hide = true)]
    Supervise(NodeName),
}

#[derive(Debug, Args)]
pub(crate) struct NodeName {
    /// m1, m2, …, c1, c2, … or s3
    #[arg(value_name = "NODE")]
    pub(crate) name: String,
}

fn address(text: &str) -> Result<(String, Ipv4Addr), &'static str> {
    text.split_once('=')
        .and_then(|(node, ip)| Some((node.to_owned(), ip.parse().ok()?)))
        .ok_or("write a node and an IPv4 address, such as m1=127.0.0.2")
}
