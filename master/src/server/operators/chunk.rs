//! One chunk, for operators: reports what is known of its replicas, and has them read again.
//!
//! An operator's request decides nothing about the replicas: they are logged as suspected, as if a reader had reported them,
//! so that their chunkservers read them again and confirm or clear the report; and the next rounds of repair look at this
//! chunk first.

use gabion_protocol::error::{ErrorCode, WireError};
use gabion_protocol::ids::ChunkId;
use gabion_protocol::messages::master::{
    ChunkReport, Damage, ReplicaRepairState, ReplicaReport, ReplicaState, Response,
};
use gabion_protocol::process::monotonic;

use crate::server::access::FleetAtTime;
use crate::server::shared::{Master, conflict, read_many};
use gabion_plan::cluster_view::{ChunkView, ClusterView, Leaving, ServerAvailability};
use gabion_plan::search::chunk_view;
use gabion_state::key::Replica;
use gabion_state::rows::{Rows, RowsError};
use gabion_state::{Command, read};

/// The description of the damage report that is logged for a replica when an operator wants it read again.
const ASKED: &str = "an operator requested verification";

impl Master {
    /// Returns the state of `chunk` and of each of its replicas.
    ///
    /// # Errors
    /// [`ErrorCode::NotFound`] if there is no such chunk; or a redirect to the leader.
    pub(super) async fn inspect_chunk(&self, chunk: ChunkId) -> Result<Response, WireError> {
        let report = self.chunk_report(chunk).await?;
        Ok(Response::ChunkReport(Box::new(report)))
    }

    /// Has the live replicas of `chunk` read again by their chunkservers, and lets repair look at the chunk first.
    /// Returns its state.
    ///
    /// # Errors
    /// [`ErrorCode::NotFound`] if there is no such chunk; [`ErrorCode::Conflict`] if it is not sealed or has only shards; or a redirect
    /// to the leader.
    pub(super) async fn repair_chunk(&self, chunk: ChunkId) -> Result<Response, WireError> {
        let report = self.chunk_report(chunk).await?;
        if report.info.state != gabion_protocol::messages::master::ChunkState::Sealed {
            let message = format!("cannot repair chunk {chunk}: it is not sealed");
            let help =
                "only sealed chunks can be repaired; this chunk is either still being written or waiting to be deleted";
            return Err(conflict(message, help));
        }
        let row = self.read_stale(move |view| read::chunk(view, chunk)).await?;
        if let Some(stripe) = row.as_ref().filter(|row| row.is_encoded()).and_then(|row| row.stripe()) {
            let shards: Vec<_> = stripe.ids().map(|shard| shard.to_string()).collect();
            let message = format!("cannot repair chunk {chunk}: it is erasure-coded, so it has no replicas");
            let help = format!("repair its shards instead: {}", shards.join(", "));
            return Err(conflict(message, &help));
        }
        let live = report.info.replicas.iter();
        let live = live.filter(|(_, _, state)| *state == ReplicaState::Live);
        let suspect = |(server, replica, _): &(_, _, _)| {
            let (chunk, replica, what) = (chunk, *replica, ASKED.to_owned());
            (*server, Damage { chunk, replica, what })
        };
        let found = live.map(suspect).collect();
        self.propose(&Command::DamageSuspected { found }).await?;
        self.memory.repairs.prioritize(chunk, monotonic());
        self.inspect_chunk(chunk).await
    }

    /// Returns what is known of `chunk` by the rows, the heartbeats and the reports of disks.
    async fn chunk_report(&self, chunk: ChunkId) -> Result<ChunkReport, WireError> {
        let (view, fleet) = (self.view().await?, self.repair_fleet().await?);
        let (heartbeats, leaving) = (self.fleet_now(), self.memory.servers.disks.leaving());
        let found = read_many(view, move |view| {
            Ok(report(view, &fleet, &heartbeats, chunk, &leaving)?)
        });
        found.await?.ok_or_else(|| {
            let error = WireError::new(ErrorCode::NotFound, format!("chunk {chunk} does not exist"));
            error.help(
                "list a file's chunks with `gabion chunks PATH`, or the under-replicated chunks with `gabion admin \
                 chunk list --state under`",
            )
        })
    }
}

/// Returns what is known of the chunk `id`, or `None` if there is none. `leaving` are the replicas that have to leave
/// their disks.
fn report(
    rows: &dyn Rows,
    fleet: &ClusterView,
    heartbeats: &FleetAtTime,
    id: ChunkId,
    leaving: &Leaving,
) -> Result<Option<ChunkReport>, RowsError> {
    let Some(view) = chunk_view(rows, id)? else {
        return Ok(None);
    };
    let view = view.marked(leaving);
    let mut replicas = Vec::with_capacity(view.chunk.replicas.len());
    for replica in &view.chunk.replicas {
        let Replica { server, number, .. } = *replica;
        let row = read::server(rows, server)?;
        let Some(row) = row else { continue };
        let info = heartbeats.server_info(server, row);
        let about = read::damage(rows, id, server)?.filter(|damage| damage.number == number);
        replicas.push(ReplicaReport {
            server,
            name: info.name,
            health: info.health,
            repair_state: counts(fleet, &view, replica),
            damage_report: about.map(|damage| (damage.what, damage.confirmed)),
        });
    }
    Ok(Some(ChunkReport {
        info: read::chunk_info(id, &view.chunk),
        owner: view.chunk.owner,
        owner_path: read::path_of(rows, view.chunk.owner)?,
        copies: replicas,
    }))
}

/// Returns how repair counts `replica`.
fn counts(fleet: &ClusterView, view: &ChunkView, replica: &Replica) -> ReplicaRepairState {
    let is_damaged = view.damaged.contains(&replica.server);
    let is_leaving = view.leaving.contains(&replica.server);
    match (replica.state, fleet.standing(replica.server)) {
        (ReplicaState::Copying, _) => ReplicaRepairState::Copying,
        (ReplicaState::Dropping, _) => ReplicaRepairState::Dropping,
        (ReplicaState::Live, _) if is_damaged => ReplicaRepairState::Damaged,
        (ReplicaState::Live, ServerAvailability::Gone) => ReplicaRepairState::Gone,
        (ReplicaState::Live, ServerAvailability::Silent | ServerAvailability::Overdue) => ReplicaRepairState::Expected,
        (ReplicaState::Live, ServerAvailability::Leaving) => ReplicaRepairState::Leaving,
        (ReplicaState::Live, ServerAvailability::Present) if is_leaving => ReplicaRepairState::Leaving,
        (ReplicaState::Live, ServerAvailability::Present) => ReplicaRepairState::Present,
    }
}
