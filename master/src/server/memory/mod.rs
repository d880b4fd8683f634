//! What a master keeps in memory of its tasks, one file for each topic. All of it may be lost: a new leader, or a master that
//! was restarted, learns it again.
//!
//! Nothing here knows [`super::shared::Master`], which holds all of it: the tasks, which know both, do the work.

pub(crate) mod activity;
mod chunk_scan;
pub(crate) mod compactions;
pub(crate) mod counters;
pub(crate) mod disks;
pub(crate) mod encodings;
pub(crate) mod exports;
pub(crate) mod health;
pub(crate) mod highest_ids;
pub(crate) mod holders;
pub(crate) mod inventories;
pub(crate) mod keys;
pub(crate) mod levels;
pub(crate) mod obeyed_terms;
pub(crate) mod order_watch;
pub(crate) mod probes;
pub(crate) mod processes;
pub(crate) mod programs;
pub(crate) mod reclaims;
pub(crate) mod repairs;
pub(crate) mod replica_counts;
pub(crate) mod request_limits;
pub(crate) mod rereads;
mod scan_pacer;
pub(crate) mod scrubs;
pub(crate) mod server_scans;
pub(crate) mod space;
pub(crate) mod suspect_replicas;
pub(crate) mod watchers;

use std::collections::BTreeMap;
use std::sync::Arc;

use gabion_protocol::ids::{ChunkId, ReplicaNumber, ServerId};
use parking_lot::Mutex;
use tokio::sync::Notify;

/// What a master keeps in memory of its tasks.
#[derive(Debug, Default)]
pub(crate) struct Memory {
    pub(crate) replica_counts: Arc<replica_counts::ReplicaCounter>,
    pub(crate) suspect_replicas: Arc<suspect_replicas::SuspectReplicas>,
    pub(crate) scrubs: scrubs::Scrubs,
    pub(crate) server_scans: server_scans::ServerScans,
    pub(crate) inventories: inventories::Inventories,
    pub(crate) disks: disks::Disks,
    pub(crate) health: health::HealthMemory,
    pub(crate) highest_ids: highest_ids::HighestIds,
    pub(crate) holders: Mutex<holders::Holders>,
    /// The last replica that each chunkserver was ordered to remove, if it has more drop orders than one answer holds. The next
    /// answer goes on behind it: the replicas of a disk that is out of service stay ordered for as long as it is, and must not
    /// hold up all others.
    pub(crate) drops: Mutex<BTreeMap<ServerId, (ChunkId, ReplicaNumber)>>,
    pub(crate) orders: Arc<order_watch::OrderWatch>,
    pub(crate) watchers: Arc<watchers::Watchers>,
    pub(crate) requests: request_limits::RequestLimits,
    pub(crate) counters: counters::Counters,
    pub(crate) space: space::SpaceStatus,
    pub(crate) repairs: repairs::Repairs,
    pub(crate) rereads: rereads::Rereads,
    /// Starts a round of balance at once, because a replica has ended and another one may begin.
    pub(crate) balance: Notify,
    pub(crate) compactions: compactions::Compactions,
    pub(crate) encodings: Arc<encodings::Encodings>,
    pub(crate) keys: keys::KeyMemory,
    pub(crate) levels: levels::Levels,
    pub(crate) programs: Mutex<programs::ServerPrograms>,
    pub(crate) processes: Mutex<processes::Processes>,
    pub(crate) probes: Mutex<probes::Probes>,
    /// Held while a chunkserver takes over a name with other directories, so that the next one sees the result.
    pub(crate) replacing: tokio::sync::Mutex<()>,
    /// Held from the check of a change of a chunkserver's admin state until that change is logged.
    pub(crate) admin_states: tokio::sync::Mutex<()>,
    pub(crate) reclaims: reclaims::Reclaims,
    pub(crate) exports: exports::Exports,
    pub(crate) obeyed_terms: obeyed_terms::ObeyedTerms,
}
