//! Calls for operators about disks and single chunks.

use gabion_protocol::ids::{ChunkId, ServerId};
use gabion_protocol::messages::master::{Admin, Call, ChunkInfo, ChunkReport, Query, Response, ServerDisks};

use crate::base::error::{Context as _, unpack};
use crate::{Error, Operator};

impl Operator {
    /// Returns the disks of every chunkserver, as reported to the leader.
    ///
    /// # Errors
    /// `ErrorCode::WrongRole` without the key of an operator, and any error of reaching the masters ([`Error`]).
    pub async fn disks(&self) -> Result<Vec<ServerDisks>, Error> {
        let request = |last: Option<&ServerDisks>| {
            let after = last.map(|last| last.server);
            Call::Admin(Admin::DiskPage { after })
        };
        let page = |answer| unpack!(answer, Response::DiskPage { servers, more } => (servers, more));
        let all = self.state.masters.ask_for_all(request, page).await;
        all.context(|| "cannot list the disks")
    }

    /// Makes the chunkserver `server` drain the disk with the id `disk`: its replicas are made elsewhere, and then
    /// dropped. The chunkserver receives the order within seconds, and [`Self::disks`] shows when it has carried it
    /// out. With `force`, this also happens if the replicas have nowhere else to go. Without `drain`, the disk returns to service.
    ///
    /// # Errors
    /// `ErrorCode::NotFound` if no such disk was reported to this leader or it is out of service,
    /// `ErrorCode::TooFewServers` if the other chunkservers are too few for its replicas, `ErrorCode::WrongRole`
    /// without the key of an operator, and any error of reaching the masters ([`Error`]).
    pub async fn drain_disk(&self, server: ServerId, disk: [u8; 16], drain: bool, force: bool) -> Result<(), Error> {
        let request = Admin::DrainDisk {
            server,
            disk,
            drain,
            force,
        };
        let answer = self.state.masters.admin(request).await;
        unpack!(answer, Response::Done => ())
            .context(|| format!("cannot start or cancel a disk drain on chunkserver number {server}"))
    }

    /// Returns what the masters have recorded about one chunk.
    ///
    /// # Errors
    /// `ErrorCode::NotFound` if there is no such chunk, and any error of reaching the masters ([`Error`]).
    pub async fn chunk(&self, chunk: ChunkId) -> Result<ChunkInfo, Error> {
        let answer = self.state.masters.query(Query::Chunk { chunk }).await;
        unpack!(answer, Response::Chunk(info) => info).context(|| format!("cannot look up chunk {chunk}"))
    }

    /// Returns a chunk with all that the leader knows about its replicas.
    ///
    /// # Errors
    /// `ErrorCode::NotFound` if there is no such chunk, `ErrorCode::WrongRole` without the key of an operator, and any
    /// error of reaching the masters ([`Error`]).
    pub async fn inspect_chunk(&self, chunk: ChunkId) -> Result<ChunkReport, Error> {
        let answer = self.state.masters.admin(Admin::InspectChunk { chunk }).await;
        unpack!(answer, Response::ChunkReport(report) => *report).context(|| format!("cannot inspect chunk {chunk}"))
    }

    /// Makes the chunkservers of a chunk read their replicas again, and gives the chunk priority over all others in
    /// repair. Returns the chunk as [`Self::inspect_chunk`] does, which shows the result later.
    ///
    /// # Errors
    /// `ErrorCode::NotFound` if there is no such chunk, `ErrorCode::Conflict` if it is not sealed,
    /// `ErrorCode::WrongRole` without the key of an operator, and any error of reaching the masters ([`Error`]).
    pub async fn repair_chunk(&self, chunk: ChunkId) -> Result<ChunkReport, Error> {
        let answer = self.state.masters.admin(Admin::RepairChunk { chunk }).await;
        unpack!(answer, Response::ChunkReport(report) => *report).context(|| format!("cannot repair chunk {chunk}"))
    }
}
