//! Answers the requests of chunkservers and clients, and steers the placement of new chunks.

use std::collections::BTreeSet;
use std::sync::Arc;

use gabion_protocol::StorageClass;
use gabion_protocol::error::WireError;
use gabion_protocol::ids::{ChunkId, ServerId};
use gabion_protocol::keys::Identity;
use gabion_protocol::limits::SMALL_CHUNK_BYTES;
use gabion_protocol::messages::master::{Op, Response, SizeHint, StorageAnswer, StorageCall};
use gabion_protocol::process::{monotonic, wall_ms};

use crate::server::shared::Master;
use gabion_plan::classes::wishes::{self, EVENTUALLY};
use gabion_state::key::Phase;
use gabion_state::read;

impl Master {
    /// Answers a request about storage classes.
    pub(in crate::server) async fn storage_call(
        &self,
        sender: &Identity,
        call: StorageCall,
    ) -> Result<Response, WireError> {
        self.leading()?;
        let classes = &self.memory.classes;
        Ok(Response::Storage(match call {
            StorageCall::Report(report) => {
                self.check_reporter(sender, report.server, report.incarnation).await?;
                classes.lock().record(*report, monotonic())
            }
            StorageCall::NextMoves {
                server,
                incarnation,
                placed,
            } => {
                self.check_reporter(sender, server, incarnation).await?;
                classes.lock().next_moves(server, &placed)
            }
            StorageCall::ClassOf(chunk) => StorageAnswer::Class(self.class_of(chunk).await?),
            StorageCall::Space => {
                self.check_any_grant(sender, "cannot read the free space").await?;
                StorageAnswer::Space(classes.lock().view().space())
            }
        }))
    }

    /// Returns the class for a new replica. A chunk that is still being written follows its file, and any other follows the scan.
    async fn class_of(&self, id: ChunkId) -> Result<StorageClass, WireError> {
        let scanned = self.memory.classes.lock().view().wanted(id);
        self.read_stale(
            move |view| match read::chunk(view, id)?.filter(|chunk| chunk.phase == Phase::Open) {
                Some(chunk) => {
                    wishes::of_owner(view, chunk.owner, if chunk.is_shard() { EVENTUALLY } else { wall_ms() })
                }
                None => Ok(scanned),
            },
        )
        .await
    }

    /// Returns the servers that are second choice for the chunks that `op` allocates.
    pub(in crate::server) async fn unsuited_for(
        &self,
        op: &Op,
        replicas: u8,
        chunk_bytes: u64,
    ) -> Result<Arc<BTreeSet<ServerId>>, WireError> {
        let (classes, has_policies) = {
            let memory = self.memory.classes.lock();
            (memory.view(), memory.has_policies)
        };
        let length = match op {
            Op::OpenChunkPool { .. } => SMALL_CHUNK_BYTES,
            // A writer that does not know the length announces 0.
            Op::OpenSized {
                room: SizeHint::Whole { length: length @ 1.. },
                ..
            } => chunk_bytes.min(*length),
            _ => chunk_bytes,
        };
        let class = match op {
            Op::OpenUpload { path, .. } | Op::OpenSized { path, .. } if has_policies => {
                let path = path.clone();
                self.read_stale(move |view| wishes::of_path(view, &path)).await?
            }
            &Op::GrantChunks { upload, .. } if has_policies => {
                self.read_stale(move |view| wishes::of_owner(view, upload, wall_ms()))
                    .await?
            }
            _ => StorageClass::default(),
        };
        Ok(classes.unsuited(class, length, replicas))
    }
}
