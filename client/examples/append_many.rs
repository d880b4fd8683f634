//! Many tasks append records to one file: `cargo run --example append_many -- /events`

#![allow(clippy::print_stdout)]

use gabion_client::{Client, CreateOptions, Error, FsPath};
use tokio::task::JoinSet;

const TASKS: usize = 50;
const RECORDS: usize = 20;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let path = std::env::args().nth(1).ok_or("usage: append_many PATH")?;
    let path = FsPath::parse(&path)?;
    let client = Client::from_env().await?;
    client
        .create_if_missing(&path, CreateOptions::default().parents(true))
        .await?;

    // Other tasks, processes and machines may append to the file at the same time.
    let file = client.open_file(&path).await?;
    let mut tasks = JoinSet::new();
    for task in 0..TASKS {
        let file = file.clone();
        tasks.spawn(async move {
            for record in 0..RECORDS {
                // When this returns, the record is in the file in one piece, on the disks of all replicas. Records that
                // are appended at the same time travel together, so that many tasks are nearly as cheap as one.
                file.append(format!("task {task}, record {record}\n")).await?;
            }
            Ok::<_, Error>(())
        });
    }
    while let Some(task) = tasks.join_next().await {
        task??;
    }

    let content = client.read(&path).await?;
    let lines = content.iter().filter(|byte| **byte == b'\n').count();
    println!("appended {} records; {path} has {lines} lines", TASKS * RECORDS);
    Ok(())
}
