//! What a master keeps in memory about the chunkservers, besides their heartbeats.

pub(in crate::server) mod disks;
pub(in crate::server) mod highest_ids;
pub(in crate::server) mod inventories;
pub(in crate::server) mod order_watch;
pub(in crate::server) mod processes;
pub(in crate::server) mod programs;
pub(in crate::server) mod scrubs;
pub(in crate::server) mod suspect_replicas;

use std::collections::BTreeMap;
use std::sync::Arc;

use gabion_plan::hardware::Hardware;
use gabion_plan::slow_disks::DiskSpeeds;
use gabion_protocol::ids::{ChunkId, ReplicaNumber, ServerId};
use gabion_protocol::messages::master::EncryptionReport;
use parking_lot::Mutex;

/// What the chunkservers have reported, and which orders they have.
#[derive(Debug, Default)]
pub(crate) struct ServerMemory {
    pub(crate) disks: disks::Disks,
    pub(crate) disk_speeds: Mutex<DiskSpeeds>,
    pub(crate) encryption: Mutex<BTreeMap<ServerId, EncryptionReport>>,
    pub(crate) hardware: Mutex<Hardware>,
    pub(crate) highest_ids: highest_ids::HighestIds,
    pub(crate) inventories: inventories::Inventories,
    pub(crate) orders: Arc<order_watch::OrderWatch>,
    pub(crate) processes: Mutex<processes::Processes>,
    pub(crate) programs: Mutex<programs::ServerPrograms>,
    pub(crate) scrubs: scrubs::Scrubs,
    pub(crate) suspect_replicas: Arc<suspect_replicas::SuspectReplicas>,
    /// The last replica that each chunkserver was ordered to remove, if its drop orders did not fit into one answer. The next
    /// answer continues from there, so that the replicas on a disk that is out of service do not hold up all others.
    pub(crate) drops: Mutex<BTreeMap<ServerId, (ChunkId, ReplicaNumber)>>,
    /// Held while a chunkserver takes over a name with other directories, so that the next one sees the result.
    pub(crate) replacing: tokio::sync::Mutex<()>,
    /// Held from the check of a change of a chunkserver's admin state until that change is logged.
    pub(crate) admin_states: tokio::sync::Mutex<()>,
}
