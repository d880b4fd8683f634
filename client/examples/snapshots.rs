//! Keeps a directory as it is, changes it and compares: `cargo run --example snapshots -- /reports`

#![allow(clippy::print_stdout)]

use std::collections::BTreeMap;

use gabion_client::{Client, CreateOptions, Entry, Error, FsPath, snapshot_path};

async fn write(client: &Client, path: &FsPath, text: &str) -> Result<Entry, Error> {
    let mut file = client.create(path, CreateOptions::default().replace(true)).await?;
    file.write(text).await?;
    file.finish().await
}

/// Returns length and checksum of each entry. Two files with the same ones have the same content.
async fn contents(client: &Client, directory: &FsPath) -> Result<BTreeMap<String, (u64, Option<u32>)>, Error> {
    let entries = client.list_all(directory).await?.into_iter();
    Ok(entries
        .map(|entry| (entry.name.clone(), (entry.length, entry.known_crc())))
        .collect())
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let directory = std::env::args().nth(1).ok_or("usage: snapshots DIRECTORY")?;
    let directory = FsPath::parse(&directory)?;
    let client = Client::from_env().await?;
    client.create_dir_all(&directory).await?;
    let [january, february, march] = ["january", "february", "march"].map(|name| directory.join(name));
    let (january, february, march) = (january?, february?, march?);
    write(&client, &january, "12 sold").await?;
    write(&client, &february, "7 sold").await?;

    // However much the directory holds, this takes one short step and no space.
    client.create_snapshot(&directory, "monday").await?;

    write(&client, &january, "13 sold").await?;
    write(&client, &march, "9 sold").await?;
    client.delete(&february).await?;

    // A snapshot is a directory that never changes.
    let monday = snapshot_path(&directory, "monday")?;
    let (before, now) = (contents(&client, &monday).await?, contents(&client, &directory).await?);
    for (name, content) in &now {
        match before.get(name) {
            None => println!("{name} is new"),
            Some(old) if old != content => println!("{name} has changed"),
            Some(_) => {}
        }
    }
    for name in before.keys().filter(|name| !now.contains_key(*name)) {
        let content = client.read(&monday.join(name)?).await?;
        println!(
            "{name} was deleted; it contained: {}",
            String::from_utf8_lossy(&content)
        );
    }
    Ok(())
}
