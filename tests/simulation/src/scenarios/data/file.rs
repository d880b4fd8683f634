//! A file whose content a scenario knows.

use bytes::Bytes;
use gabion_client::{Client, CreateOptions, Entry, Error, FileReader, FileStream};
use gabion_protocol::messages::master::ReplicaState;
use gabion_protocol::{ChunkId, FsPath};
use gabion_simulated_kernel::Host;

use super::steps::{await_exact_replicas, begin_maintenance, connect, end_maintenance};
use crate::data::content::{self, MIB};
use crate::data::replicas::Rows;
use crate::{cluster, workload};

/// A file with its expected content.
pub(crate) struct File {
    pub(crate) path: FsPath,
    pub(super) bytes: Bytes,
}

impl File {
    /// Uploads a file in chunks of 4 MiB.
    pub(crate) async fn upload(path: &str, length: usize) -> Self {
        let (path, bytes) = (workload::path(path), content::random(length));
        let uploaded = content::upload(&cluster::admin(), &path, &bytes, 4 * MIB).await;
        uploaded.expect("enough chunkservers are running");
        Self { path, bytes }
    }

    /// Uploads a file to exactly these servers.
    pub(super) async fn upload_to(servers: &[Host], path: &str, length: usize) -> Self {
        let mut others = cluster::chunkservers();
        others.retain(|server| !servers.contains(server));
        begin_maintenance(&others).await;
        let file = Self::upload(path, length).await;
        await_exact_replicas().await;
        end_maintenance(&others).await;
        file
    }

    pub(crate) async fn assert_intact(&self) {
        let read = cluster::admin().read(&self.path).await.expect("the file is readable");
        assert!(read == self.bytes, "{} has the wrong content", self.path);
    }

    /// Returns its chunks in order, or the shards of those that are encoded.
    pub(super) async fn chunks(&self) -> Vec<ChunkId> {
        let (_, stored) = cluster::admin()
            .locate_stored(&self.path)
            .await
            .expect("the file exists");
        stored.iter().map(|stored| stored.extent.chunk).collect()
    }

    /// Returns the running servers with a live replica of each of [`Self::chunks`].
    pub(super) async fn holders(&self) -> Vec<Host> {
        let (chunks, rows) = (self.chunks().await, Rows::read().await);
        let holders = chunks.iter().flat_map(|chunk| rows.holders(*chunk, ReplicaState::Live));
        holders.filter(|host| host.is_up()).collect()
    }

    /// Uploads a file in chunks of 1 MiB.
    pub(super) async fn try_upload(client: &Client, path: &str, length: usize, replicas: u8) -> Result<Self, Error> {
        let (path, bytes) = (workload::path(path), content::random(length));
        let options = CreateOptions::default().replicas(replicas).length_hint(length as u64);
        let mut writer = client.create(&path, options).await?;
        writer.write(&bytes).await?;
        writer.finish().await?;
        Ok(Self { path, bytes })
    }

    pub(super) async fn entry(&self) -> Entry {
        cluster::admin().stat(&self.path).await.expect("the file exists")
    }

    pub(super) async fn open(&self) -> gabion_client::File {
        cluster::admin().open_file(&self.path).await.expect("the file exists")
    }

    /// Removes the file permanently.
    pub(super) async fn delete(&self) {
        cluster::admin().delete(&self.path).await.expect("the file exists");
    }
}

pub(super) async fn assert_intact(files: &[File]) {
    for file in files {
        file.assert_intact().await;
    }
}

/// A read that a scenario advances step by step. It asserts that each byte is correct.
pub(super) struct Download {
    pub(super) reader: FileReader,
    stream: FileStream,
    remaining: Bytes,
}

impl Download {
    /// Opens the file, and reads its first piece. The client reads ahead as little as possible, so small files suffice.
    pub(super) async fn start(file: &File) -> Self {
        let client = connect(|config| config.reads_in_flight = 1).await;
        let reader = client.open(&file.path).await.expect("the file exists");
        let mut download = Self {
            stream: reader.stream(),
            reader,
            remaining: file.bytes.clone(),
        };
        download.advance().await.expect("the first piece is readable");
        download
    }

    /// Reads up to 1 MiB. Returns `false` at the end of the file.
    pub(super) async fn advance(&mut self) -> Result<bool, Error> {
        let Some(piece) = self.stream.next().await? else {
            assert!(self.remaining.is_empty(), "the download has ended early");
            return Ok(false);
        };
        assert!(
            piece == self.remaining.split_to(piece.len()),
            "the reader has received wrong bytes"
        );
        Ok(true)
    }

    pub(super) async fn finish(&mut self) -> Result<(), Error> {
        while self.advance().await? {}
        Ok(())
    }
}
