//! Writes files with real commands, and hands their replicas to the simulated chunkservers in memory. This works because the
//! masters trust a client's seals.

use std::sync::Arc;

use anyhow::Result;
use gabion_protocol::checksum::RunningCrc;
use gabion_protocol::messages::master::{
    Change, ChangeOptions, Edit, EditAction, FileChange, Op, PlacementRequest, Query, Response, Seal, SizeHint,
    SpliceAt, UploadOptions,
};
use gabion_protocol::{FsPath, Ino, ServerId, UploadGeneration};

use super::caller::{Caller, unexpected};
use super::simulator::Simulator;

/// The checksum of every chunk that is written.
const CRC: u32 = 0x5eed;

/// Returns the path of the file `number` in the tree `top`, which has a thousand files in each directory.
pub(super) fn path(top: &str, number: u64) -> Result<FsPath> {
    Ok(FsPath::parse(&format!("/{top}/{}/{number}", number / 1000))?)
}

/// A client that writes files.
#[derive(Debug)]
pub(super) struct Writer {
    pub(super) caller: Caller,
    pub(super) simulator: Arc<Simulator>,
    pub(super) chunk_bytes: u64,
}

impl Writer {
    /// Writes a file of `chunks` full chunks, on other servers than those in `avoid`, and returns its inode.
    pub(super) async fn write(&mut self, path: FsPath, chunks: u8, avoid: Vec<ServerId>) -> Result<Ino> {
        self.create(path, PlacementRequest { chunks, avoid }, self.chunk_bytes)
            .await
    }

    /// Writes a file of 4 KiB.
    pub(super) async fn write_small(&mut self, path: FsPath) -> Result<Ino> {
        let (chunks, avoid) = (1, Vec::new());
        self.create(path, PlacementRequest { chunks, avoid }, 4096).await
    }

    /// Writes a file whose chunks have `length` bytes each.
    async fn create(&mut self, path: FsPath, placements: PlacementRequest, length: u64) -> Result<Ino> {
        let (upload, generation, seals) = self.upload(path.clone(), placements, length).await?;
        let whole = seals
            .iter()
            .fold(RunningCrc::default(), |whole, seal| whole.with(seal.crc, seal.length));
        let action = EditAction::Commit {
            upload,
            generation,
            seals,
            length: whole.len(),
            crc: whole.crc(),
        };
        let (base, options) = (Ino::ROOT, ChangeOptions::default());
        let commit = Op::Edit(Box::new(Edit {
            base,
            path,
            action,
            options,
        }));
        match self.caller.command(commit).await? {
            Response::Metadata(file) => Ok(file.entry.ino),
            other => Err(unexpected(&other).into()),
        }
    }

    /// Appends so many small chunks to `file` that the masters compact them.
    pub(super) async fn fragment(&mut self, path: FsPath, file: Ino) -> Result<()> {
        let (chunks, avoid) = (16, Vec::new());
        let (upload, generation, seals) = self.upload(path, PlacementRequest { chunks, avoid }, 1024).await?;
        let what = Change::Splice {
            upload,
            generation,
            seals,
            at: SpliceAt::End,
        };
        let lease = None;
        self.caller
            .command(Op::ChangeFile(FileChange { file, lease, what }))
            .await?;
        Ok(())
    }

    /// Opens an upload, stores its chunks with `length` bytes each, and returns their seals.
    async fn upload(
        &mut self,
        path: FsPath,
        placements: PlacementRequest,
        length: u64,
    ) -> Result<(Ino, UploadGeneration, Vec<Seal>)> {
        let options = UploadOptions {
            replicas: None,
            chunk_bytes: Some(self.chunk_bytes),
            replace: true,
            parents: true,
            mode: 0o644.into(),
            modified_ms: None,
        };
        let open = Op::OpenSized {
            path,
            options,
            placements,
            room: SizeHint::Growing,
        };
        let answer = self.caller.command(open).await?;
        let Response::Upload {
            upload,
            generation,
            chunks,
            ..
        } = answer
        else {
            return Err(unexpected(&answer).into());
        };
        let mut seals = Vec::new();
        for (granted, position) in chunks.iter().zip(0..) {
            for replica in &granted.replicas {
                self.simulator
                    .store(replica.server, granted.chunk, replica.token.grant.replica)?;
            }
            seals.push(Seal {
                chunk: granted.chunk,
                generation: granted.generation,
                file_offset: position * length,
                length,
                crc: CRC,
                members: granted.replicas.iter().map(|replica| replica.server).collect(),
            });
        }
        Ok((upload, generation, seals))
    }

    /// Asks where the bytes of a file are, as a reader does.
    pub(super) async fn locate(&mut self, path: FsPath) -> Result<()> {
        let locate = Query::Locate {
            path,
            ino: None,
            offset: 0,
            limit: 16,
            session: self.caller.last_request().await?.session,
        };
        self.caller.query(locate).await?;
        Ok(())
    }
}
