//! Files of known content in a cluster: uploaded before a fault, compared after it.

use std::collections::BTreeSet;

use gabion_protocol::ChunkId;

use crate::cluster::Cluster;
use crate::{KIB, MIB, content};

/// Bytes that one command writes out: they are kept in memory.
const AT_ONCE: usize = 32 << 20;

/// How many different sizes the large files have, and the small ones. The sizes then repeat, so that small files stay small.
const SIZES: u64 = 30;

/// Asserts that files of the cluster hold these bytes. Few commands read them all: each reads every chunk from a server it
/// draws, so that one says as much as one for each file, and costs a process less for each.
///
/// # Panics
/// If a file cannot be read, or holds anything else.
#[track_caller]
pub fn assert_right(cluster: &Cluster, files: &[(String, Vec<u8>)]) {
    let mut left = files;
    while !left.is_empty() {
        let mut bytes = 0;
        let fits = left.iter().take_while(|(_, content)| {
            bytes += content.len();
            bytes <= AT_ONCE
        });
        let (some, rest) = left.split_at(fits.count().max(1));
        left = rest;
        let paths = some.iter().map(|(path, _)| path);
        let got = cluster.gabion().arg("cat").args(paths).run().ok().stdout;
        let mut got = &got[..];
        for (path, content) in some {
            let found = got.split_off(..content.len());
            let is_right = found.is_some_and(|found| found == content.as_slice());
            assert!(is_right, "{path}: other bytes than were stored");
        }
        assert!(got.is_empty(), "{} bytes more than were stored", got.len());
    }
}

/// Paths on the cluster and their bytes.
#[derive(Debug)]
pub struct Files(pub Vec<(String, Vec<u8>)>);

impl Files {
    /// Uploads `large` files of several chunks and `small` ones that live in the index, into `/d`.
    ///
    /// # Panics
    /// If they cannot be uploaded.
    #[track_caller]
    pub fn upload(cluster: &Cluster, large: u64, small: u64) -> Self {
        Self::upload_in(cluster, "2MiB", (large, 5 * MIB), small)
    }

    /// As [`Self::upload`], with so large files in chunks of another size.
    ///
    /// # Panics
    /// If they cannot be uploaded.
    #[track_caller]
    pub fn upload_in(cluster: &Cluster, chunk_size: &str, (large, len): (u64, u64), small: u64) -> Self {
        let sizes = (0..large).map(|seed| len + seed % SIZES * 77_777);
        let sizes = sizes.chain((0..small).map(|seed| 100 + seed % SIZES * 3 * KIB));
        let dir = cluster.scratch("files");
        std::fs::create_dir_all(&dir).expect("a directory can be made");
        let mut files = Vec::new();
        for (seed, len) in sizes.enumerate() {
            let bytes = content::bytes(seed as u64, len);
            std::fs::write(dir.join(format!("f{seed}")), &bytes).expect("a file can be written");
            files.push((format!("/d/f{seed}"), bytes));
        }
        let tool = cluster.gabion().args(["upload", "-r", "--chunk-size", chunk_size]);
        cluster.assert_stored(tool.arg(dir.join(".")).arg("/d").run());
        Self(files)
    }

    /// Asserts that every byte is what was uploaded.
    ///
    /// # Panics
    /// If not.
    #[track_caller]
    pub fn assert_right(&self, cluster: &Cluster) {
        assert_right(cluster, &self.0);
    }

    /// The chunks they consist of.
    ///
    /// # Panics
    /// If the masters cannot tell.
    #[track_caller]
    pub fn chunks(&self, cluster: &Cluster) -> BTreeSet<ChunkId> {
        cluster.chunks_of(self.0.iter().map(|(path, _)| path))
    }
}
