//! The directories and files that the benchmarks create in the cluster.

use std::sync::Arc;

use anyhow::Result;
use gabion_client::{Client, CreateOptions, FsPath};

use crate::rates::{self, Rates};

/// Files in one directory.
pub(crate) const PER_DIRECTORY: u64 = 1000;

/// Returns the path that the benchmark `name` uses in this process.
pub(crate) fn own_path(name: &str) -> Result<FsPath> {
    Ok(format!("/gabion-bench/{name}-{}", std::process::id()).parse()?)
}

/// Runs `work` in a new directory for the benchmark `name`, and removes the directory even if `work` fails.
pub(crate) async fn in_directory<T>(
    client: &Client,
    name: &str,
    work: impl AsyncFnOnce(&FsPath) -> Result<T>,
) -> Result<T> {
    let top = own_path(name)?;
    client.create_dir_all(&top).await?;
    let result = Box::pin(work(&top)).await;
    client.delete_all(&top).await?;
    result
}

/// Returns the path of directory `number` below `top`.
pub(crate) fn directory(top: &FsPath, number: u64) -> FsPath {
    top.join(&format!("d{number}")).unwrap_or_else(|_| top.clone())
}

/// Returns the path of file `number`, which is in a directory with [`PER_DIRECTORY`] files.
pub(crate) fn file(top: &FsPath, number: u64) -> FsPath {
    let directory = directory(top, number / PER_DIRECTORY);
    directory.join(&format!("f{number:08}")).unwrap_or(directory)
}

/// Writes a new small file.
pub(crate) async fn put(client: &Client, path: &FsPath, content: &[u8]) -> Result<()> {
    if content.is_empty() {
        return Ok(client.create_empty(path, CreateOptions::default()).await.map(drop)?);
    }
    let options = CreateOptions::default().length_hint(content.len() as u64);
    let mut writer = client.create(path, options).await?;
    writer.write(content).await?;
    Ok(writer.finish().await.map(drop)?)
}

/// Has `clients` write `count` files of `size` bytes below `top`, and returns the figures under the name `what`.
pub(crate) async fn put_many(what: &str, clients: &[Client], top: &FsPath, count: u64, size: u64) -> Result<Rates> {
    for number in 0..count.div_ceil(PER_DIRECTORY) {
        clients[0].create_dir_all(&directory(top, number)).await?;
    }
    let content: Arc<[u8]> = (0..size).map(|at| (at % 251) as u8).collect();
    let top = top.clone();
    let written = rates::drive(what, clients, count, move |client, number| {
        let (content, path) = (Arc::clone(&content), file(&top, number));
        async move { put(&client, &path, &content).await }
    });
    written.await
}
