//! The arguments of `gabion admin`, but for those that are many.

use clap::{ArgAction, Args, Subcommand};
use gabion_protocol::FsPath;
use gabion_protocol::config::Span;

use super::common::{Printing, PrintingSizes, remote_path};
use super::{Chunk, Disk, Server, balance, config, health, inventory, monitoring, recovery, salvage, upgrade};

#[derive(Debug, Subcommand)]
pub(crate) enum Admin {
    /// Show the cluster at a glance: masters, chunkservers, replicas
    Status(Status),
    /// Say what is wrong, what it means, and what to do; also without a leader
    Health(health::Health),
    /// Show what has happened to the cluster, and who did it
    Events(health::Events),
    /// Look at and change the group of masters
    #[command(subcommand)]
    Raft(Raft),
    /// Look at chunkservers, empty them, leave them alone for a while, remove them
    #[command(subcommand)]
    Server(Server),
    /// Look at the disks of the chunkservers, and empty them
    #[command(subcommand)]
    Disk(Disk),
    /// Look at single chunks, and have them repaired
    #[command(subcommand)]
    Chunk(Chunk),
    /// Have chunkservers read their replicas again, and see how far they are
    #[command(subcommand)]
    Scrub(Scrub),
    /// Look how evenly chunkservers are filled, and let replicas be moved or not
    #[command(subcommand)]
    Balance(balance::Balance),
    /// Compare what chunkservers hold with what the masters know
    #[command(subcommand)]
    Inventory(inventory::Inventory),
    /// Back up the masters' state: all names, and where their bytes are
    #[command(subcommand)]
    Backup(recovery::Backup),
    /// Check a cluster after `gabion-master restore`, and finish the restore
    #[command(subcommand)]
    Restore(recovery::Restore),
    /// See how far the change to a newer release is, and finish it
    #[command(subcommand)]
    Upgrade(upgrade::Upgrade),
    /// Write the configuration and alert rules for Prometheus, and a dashboard for Grafana
    Monitoring(monitoring::Monitoring),
    /// Rebuild the files that the masters have lost from their chunks; shows the plan, and acts with --apply
    Salvage(salvage::Salvage),
    /// Collect what someone needs to help you, without keys or file names; also without a leader
    #[command(after_help = "\
The report is one JSON document: findings, recent events, versions, and the state of masters, chunkservers and disks. It names
machines, disk directories and operators. Exit code 8 means that some sections could not be collected; the rest is there.

Example:
  gabion admin report > report.json")]
    Report,
    /// Show the masters' settings, and change them while the cluster runs
    #[command(subcommand)]
    Config(config::Config),
}

impl Admin {
    /// Returns whether the command has something to say about a cluster without a leader.
    pub(crate) fn works_without_leader(&self) -> bool {
        matches!(
            self,
            Self::Health(_) | Self::Events(_) | Self::Report | Self::Status(Status { watch: Some(_), .. })
        )
    }
}

#[derive(Debug, Subcommand)]
pub(crate) enum Scrub {
    /// Read all replicas again now, as fast as the servers' settings allow; or those of some files, and wait for it
    Start(ScrubStart),
    /// Show how far each server is, and what it found
    Status(PrintingSizes),
}

#[derive(Debug, Args)]
pub(crate) struct ScrubStart {
    /// Only the replicas of the files below PATH; waits until they are read, and exits 7 if some are damaged
    #[arg(value_name = "PATH", value_parser = remote_path, conflicts_with = "server")]
    pub(crate) path: Option<FsPath>,
    /// Only this chunkserver, by name or number; may be repeated
    #[arg(long, value_name = "ID", action = ArgAction::Append)]
    pub(crate) server: Vec<String>,
}

#[derive(Debug, Args)]
pub(crate) struct Status {
    /// Show it again every so often until interrupted
    #[arg(short, long, value_name = "TIME", num_args = 0..=1, default_missing_value = "2s")]
    pub(crate) watch: Option<Span>,
    #[command(flatten)]
    pub(crate) printing: PrintingSizes,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Raft {
    /// Show each master: role, term, log index
    Status(Printing),
    /// Add a master that was started with `join = true`; shows the plan, and acts with --apply
    Add(RaftAdd),
    /// Remove a master for ever; shows the plan, and acts with --apply
    Remove(RaftRemove),
    /// Hand leadership to another master
    TransferLeader(TransferLeader),
    /// Have the leader build a snapshot now
    Snapshot,
}

#[derive(Debug, Args)]
pub(crate) struct RaftAdd {
    /// Its id: a number no master ever had
    #[arg(value_name = "ID")]
    pub(crate) id: u64,
    /// Where it listens to masters
    #[arg(long, value_name = "HOST:PORT")]
    pub(crate) raft: String,
    /// Where it listens to clients
    #[arg(long, value_name = "HOST:PORT")]
    pub(crate) client: String,
    /// The master it takes the place of, which is removed in the same change
    #[arg(long, value_name = "ID")]
    pub(crate) replaces: Option<u64>,
    /// Do it
    #[arg(long)]
    pub(crate) apply: bool,
}

#[derive(Debug, Args)]
pub(crate) struct RaftRemove {
    /// Its id, which is never used again
    #[arg(value_name = "ID")]
    pub(crate) id: u64,
    /// Do it
    #[arg(long)]
    pub(crate) apply: bool,
}

#[derive(Debug, Args)]
pub(crate) struct TransferLeader {
    /// To which master [default: the one whose log is longest]
    #[arg(long, value_name = "ID", action = ArgAction::Set)]
    pub(crate) to: Option<u64>,
}
