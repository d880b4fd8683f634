//! Stores a local directory, many files at a time: `cargo run --example parallel_tree -- photos /photos`

#![allow(clippy::print_stdout)]

use std::fs::File;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use futures_util::{StreamExt, TryStreamExt, stream};
use gabion_client::{Client, CreateOptions, FsPath};

/// Small files mostly wait for disks, so many go at a time. All of them share the memory limit of the client.
const AT_ONCE: usize = 16;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut arguments = std::env::args().skip(1);
    let (Some(from), Some(to)) = (arguments.next(), arguments.next()) else {
        return Err("usage: parallel_tree DIRECTORY PATH".into());
    };
    let (from, to) = (PathBuf::from(from), FsPath::parse(&to)?);
    let client = Client::from_env().await?;

    let (mut files, mut directories) = (Vec::new(), vec![from.clone()]);
    while let Some(directory) = directories.pop() {
        for entry in std::fs::read_dir(directory)? {
            let path = entry?.path();
            match path.is_dir() {
                true => directories.push(path),
                false => files.push(path),
            }
        }
    }

    let count = files.len();
    let stored = Arc::new(AtomicU64::new(0));
    let uploads = stream::iter(files).map(|file| {
        let (client, from, to, stored) = (&client, &from, &to, Arc::clone(&stored));
        async move {
            let below = file.strip_prefix(from)?;
            let path = below
                .iter()
                .try_fold(to.clone(), |path, name| path.join(&name.to_string_lossy()))?;
            let local = File::open(&file)?;
            let length = local.metadata()?.len();
            // Called with the bytes of this file that are stored so far.
            let before = AtomicU64::new(0);
            let progress = move |bytes: u64| {
                let new = bytes.saturating_sub(before.fetch_max(bytes, Relaxed));
                eprint!("\r{} bytes", stored.fetch_add(new, Relaxed) + new);
            };
            let options = CreateOptions::default().parents(true).replace(true);
            client.upload_file(&path, options, local, length, progress).await?;
            Ok::<_, Box<dyn std::error::Error>>(length)
        }
    });
    let lengths: Vec<u64> = uploads.buffer_unordered(AT_ONCE).try_collect().await?;
    println!(
        "\nuploaded {count} files ({} bytes) to {to}",
        lengths.iter().sum::<u64>()
    );
    Ok(())
}
