//! The calls that `gabion admin salvage` consists of.

use std::time::{Duration, Instant};

use bytes::Bytes;
use gabion_protocol::frame::Kind;
use gabion_protocol::ids::{ChunkId, Ino, ServerId};
use gabion_protocol::messages::data::{self, ReplicaPage};
use gabion_protocol::messages::master::{Admin, ChunkLookup, KnownInode, Op, Response, SalvageStep};
use gabion_protocol::{ErrorCode, WireError};

use crate::base::error::{Context as _, unexpected_from_chunkserver, unpack};
use crate::{Error, Operator};

/// The pause before a chunkserver that cannot be reached is asked again.
const RETRY_PAUSE: Duration = Duration::from_millis(250);

impl Operator {
    /// Returns about `limit` records of the replicas on `server`, as [`data::Request::ListReplicas`] describes. A server
    /// that cannot be reached is waited for as long as [`crate::Config::wait`] says.
    ///
    /// # Errors
    /// [`ErrorCode::Unreachable`] or [`ErrorCode::Timeout`] if the chunkserver does not answer, or the error of its disk.
    pub(crate) async fn list_replicas(
        &self,
        server: ServerId,
        after: Option<ChunkId>,
        owner_max: Ino,
        limit: u32,
    ) -> Result<ReplicaPage, Error> {
        let (servers, masters, wait) = (&self.state.servers, &self.state.masters, self.state.config.wait);
        let request = data::Request::ListReplicas {
            after,
            owner_max,
            limit,
        };
        let deadline = Instant::now() + wait;
        loop {
            let listing = async {
                let connection = servers.connection(masters, server).await?;
                let call = connection.call(Kind::DataRequest, &request, Bytes::new(), wait);
                match call.await?.0 {
                    data::Response::Replicas(page) => Ok::<_, WireError>(page),
                    _ => Err(unexpected_from_chunkserver()),
                }
            };
            match listing.await {
                Err(error) if error.code == ErrorCode::Unreachable && Instant::now() < deadline => {
                    tokio::time::sleep(RETRY_PAUSE).await;
                    servers.refresh(masters, server).await?;
                }
                listed => return Ok(listed?),
            }
        }
    }

    /// Returns what the masters know about each chunk, and about the file that it was written for.
    ///
    /// # Errors
    /// [`ErrorCode::WrongRole`] without the key of an operator, and any error of reaching the masters ([`Error`]).
    pub(crate) async fn look_up_chunks(&self, chunks: Vec<(ChunkId, Ino)>) -> Result<Vec<ChunkLookup>, Error> {
        let answer = self.state.masters.admin(Admin::LookUpChunks { chunks }).await;
        unpack!(answer, Response::ChunkLookups(found) => found).context(|| "cannot search for orphaned chunks")
    }

    /// Returns the path of an inode, and its extents from the offset `from` on; `None` if it has no path.
    ///
    /// # Errors
    /// As [`Self::look_up_chunks`].
    pub(crate) async fn look_up_inode(&self, ino: Ino, from: u64) -> Result<Option<KnownInode>, Error> {
        let answer = self.state.masters.admin(Admin::LookUpInode { ino, from }).await;
        unpack!(answer, Response::KnownInode(found) => found).context(|| format!("cannot look up inode {ino}"))
    }

    /// Carries out all `steps`, or none of them.
    ///
    /// # Errors
    /// [`ErrorCode::Exists`] if a path is taken, [`ErrorCode::Conflict`] if a chunk cannot be adopted,
    /// [`ErrorCode::WrongRole`] without an operator's key, and any error of reaching the masters ([`Error`]).
    pub(crate) async fn salvage(&self, steps: Vec<SalvageStep>) -> Result<(), Error> {
        self.state.masters.command(Op::Salvage(steps)).await?;
        Ok(())
    }
}
