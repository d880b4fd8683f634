//! Random file content, and a way to store it.

use std::sync::LazyLock;

use bytes::Bytes;
use gabion_client::{Client, CreateOptions, Error};
use gabion_protocol::FsPath;

pub(crate) const KIB: usize = 1 << 10;
pub(crate) const MIB: usize = 1 << 20;

/// Content repeats after this many bytes. It is a prime number, so a misplaced block does not match.
const PERIOD: usize = 100_003;

/// Returns up to 8 MiB of random bytes, without copying them.
pub(crate) fn random(length: usize) -> Bytes {
    static SOURCE: LazyLock<Bytes> = LazyLock::new(|| {
        let mut period = vec![0; PERIOD];
        fastrand::Rng::with_seed(0).fill(&mut period);
        period.repeat(8 * MIB / PERIOD + 2).into()
    });
    let start = fastrand::usize(..PERIOD);
    SOURCE.slice(start..start + length)
}

/// Creates or replaces the file at `path`, with chunks of at most `chunk_bytes`.
pub(crate) async fn upload(client: &Client, path: &FsPath, bytes: &[u8], chunk_bytes: usize) -> Result<(), Error> {
    let mut options = CreateOptions::default()
        .parents(true)
        .replace(true)
        .chunk_bytes(chunk_bytes as u64);
    // A small file takes a different path through the client if its length is known.
    options.length_hint = fastrand::bool().then_some(bytes.len() as u64);
    let mut writer = client.create(path, options).await?;
    writer.write(bytes).await?;
    writer.finish().await.map(drop)
}
