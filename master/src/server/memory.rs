//! Collects what the features and workers of a master keep in memory. All of it may be lost: a new leader, or a master that was
//! restarted, learns it again.
//!
//! Each part is declared in the folder of its owner, in a file that does not import [`super::shared::Master`].

use std::sync::Arc;

use gabion_protocol::messages::master::SpaceBreakdown;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::accounting::held_views::HeldViews;
use super::accounting::memory::{Breakdowns, TreeBreakdowns};
use super::chunkservers::memory::ServerMemory;
use super::classes::memory::Classes;
use super::keys::memory::KeyMemory;
use super::leases::memory::Leases;
use super::levels::Levels;
use super::locks::memory::Holders;
use super::operators::nonces::Nonces;
use super::operators::server_scans::ServerScans;
use super::paths::addresses::memory::Probes;
use super::paths::memory::PathMemory;
use super::recovery::exports::Exports;
use super::recovery::obeyed_terms::ObeyedTerms;
use super::requests::counters::Counters;
use super::shares::log::EntryCosts;
use super::shares::ticket::Shares;
use super::workers::compaction::memory::Compactions;
use super::workers::encoder::memory::Encodings;
use super::workers::failures::WorkerFailures;
use super::workers::health::memory::HealthMemory;
use super::workers::health::replica_counts::ReplicaCounter;
use super::workers::reclaim::memory::Reclaims;
use super::workers::repair::memory::Repairs;
use super::workers::space::memory::SpaceStatus;
use crate::heartbeat_rows::HeartbeatRowsCache;
use crate::replica_digests::ReplicaDigests;

/// The memory of a master.
#[derive(Debug, Default)]
pub(crate) struct Memory {
    // What follows the rows.
    /// Digests of the replicas that each chunkserver should hold according to the rows.
    pub(crate) replica_digests: Arc<ReplicaDigests>,
    pub(crate) heartbeat_rows: Arc<HeartbeatRowsCache>,

    // What requests remember.
    pub(crate) servers: ServerMemory,
    pub(crate) keys: KeyMemory,
    pub(crate) levels: Levels,
    pub(crate) holders: Mutex<Holders>,
    pub(crate) server_scans: ServerScans,
    pub(crate) breakdowns: Arc<Breakdowns<SpaceBreakdown>>,
    pub(crate) tree_breakdowns: TreeBreakdowns,
    pub(crate) held_views: Arc<HeldViews>,
    pub(crate) nonces: Nonces,
    pub(crate) exports: Exports,
    pub(crate) obeyed_terms: ObeyedTerms,
    pub(crate) counters: Counters,
    pub(crate) shares: Arc<Shares>,
    pub(crate) entry_costs: Arc<EntryCosts>,
    pub(crate) leases: Arc<Leases>,

    // What workers share with requests. What only a worker needs is a field of that worker.
    pub(crate) repairs: Repairs,
    /// Wakes the balancer when a copy has ended, because another one may begin then.
    pub(crate) balance: Notify,
    pub(crate) classes: Mutex<Classes>,
    pub(crate) compactions: Compactions,
    pub(crate) encodings: Arc<Encodings>,
    pub(crate) reclaims: Reclaims,
    pub(crate) health: Arc<HealthMemory>,
    pub(crate) replica_counts: Arc<ReplicaCounter>,
    pub(crate) paths: PathMemory,
    pub(crate) probes: Mutex<Probes>,
    pub(crate) space: SpaceStatus,
    pub(crate) worker_failures: WorkerFailures,
}
