//! Chunks that are sealed now, and put into their files by a later command that takes many of them.

use std::sync::Arc;

use bytes::Bytes;
use gabion_protocol::FsPath;
use gabion_protocol::hint::Origin;
use gabion_protocol::limits::SMALL_CHUNK_BYTES;
use gabion_protocol::messages::master::mirrors::NewFile;
use gabion_protocol::messages::master::{SealedChunk, SizeHint, UploadOptions};

use super::chunk_pool::write_small_chunk;
use super::target::{packets_of, seal_part};
use super::upload::Upload;
use crate::Error;
use crate::data::state::{ChunkPool, ClientState};

/// Keeps the lease of a sealed chunk that belongs to no file yet.
pub(crate) struct LooseChunk(Lease);

enum Lease {
    Pool(Arc<ChunkPool>),
    Upload(Arc<Upload>),
}

impl LooseChunk {
    /// Seals `parts` in one chunk for `file`, at `offset`. A large chunk needs an upload, which is opened at the free path `scratch`.
    pub(crate) async fn seal(
        client: &Arc<ClientState>,
        (file, offset): (NewFile, u64),
        origin: Origin,
        parts: Vec<Bytes>,
        scratch: &FsPath,
    ) -> Result<(Self, SealedChunk), Error> {
        let is_small = parts.iter().map(Bytes::len).sum::<usize>() as u64 <= SMALL_CHUNK_BYTES;
        if is_small
            && offset == 0
            && let Some(packet) = packets_of(parts.clone()).next()
        {
            let ready = client.chunk_pools.of(file.replicas);
            let (item, seal) = write_small_chunk(client, &ready, &origin, Some(file.ino), &packet).await?;
            let chunk = SealedChunk {
                upload: item.pool.ino,
                generation: item.pool.generation,
                seal,
            };
            return Ok((Self(Lease::Pool(item.pool)), chunk));
        }
        let options = UploadOptions {
            replicas: Some(file.replicas),
            chunk_bytes: Some(file.chunk_bytes),
            replace: true,
            parents: false,
            mode: 0.into(),
            modified_ms: None,
        };
        let opened = Upload::open(client, scratch, options, SizeHint::Overwritten).await?;
        let opened = Arc::new(opened.for_file(file.ino).for_one_chunk());
        let (loose, (upload, generation)) = (Self(Lease::Upload(Arc::clone(&opened))), opened.owner());
        let mut seal = seal_part(opened, offset, origin, parts).await?;
        seal.file_offset = 0;
        Ok((
            loose,
            SealedChunk {
                upload,
                generation,
                seal,
            },
        ))
    }

    /// Ends the lease after a command has put the chunk into its file.
    pub(crate) fn used(self) {
        if let Lease::Pool(pool) = &self.0 {
            pool.count_used();
        }
    }
}

impl Drop for LooseChunk {
    /// Ends the upload. If that fails, its lease expires anyway.
    fn drop(&mut self) {
        if let (Lease::Upload(upload), Ok(runtime)) = (&self.0, tokio::runtime::Handle::try_current()) {
            let upload = Arc::clone(upload);
            runtime.spawn(async move { upload.abort().await });
        }
    }
}
