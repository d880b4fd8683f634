//! An operator takes a snapshot, changes the files and their erasure-coding policy, and restores the snapshot.
//!
//! Invariants: a snapshot never changes. A restore brings back exactly its files, which outlive the snapshot. The policy is the one
//! that was set last.

use std::collections::BTreeMap;
use std::time::Duration;

use gabion_client::procedures::Control;
use gabion_client::procedures::snapshot::{RestoreOptions, plan_restore};
use gabion_client::{Client, Error, FsPath, snapshot_path};
use gabion_protocol::erasure::Scheme;
use parking_lot::Mutex;

use crate::data::content::{self, MIB};
use crate::workload::{below, next_number, one_in, pause, put};
use crate::{cluster, trace};

const SNAPSHOT: &str = "before";

/// The contents of the files in a directory, by name.
pub(super) type Files = BTreeMap<String, Vec<u8>>;

/// The directories that were restored, and have not been changed since.
static RESTORED: Mutex<Vec<(FsPath, Files)>> = Mutex::new(Vec::new());

pub(super) async fn round(client: &Client, directory: FsPath) -> Result<(), Error> {
    let scheme: Scheme = "2+2".parse().expect("the scheme is valid");
    let encodes = cluster::shape().chunkservers > scheme.shards() as u64 && one_in(3);
    let mut files = Files::new();
    change(client, &directory, &mut files).await?;
    if encodes {
        // Smaller chunks are not encoded.
        let large = content::random(2 * MIB);
        content::upload(client, &below(&directory, 0), &large, large.len()).await?;
        files.insert(0.to_string(), large.into());
        set_policy(client, &directory, Some(scheme)).await?;
    }
    client.create_snapshot(&directory, SNAPSHOT).await?;
    pause(3000).await;
    change(client, &directory, &mut files.clone()).await?;
    if encodes {
        set_policy(client, &directory, None).await?;
        if client.operator().decode(&directory).await?.encoded > 0 {
            trace::count("operators: files of a snapshot were decoded");
        }
    }
    verify(client, &snapshot_path(&directory, SNAPSHOT)?, &files).await?;
    let restore = plan_restore(client, &directory, SNAPSHOT, &RestoreOptions::default().delete(true)).await?;
    restore.apply(&Control::new()).await?.outcome.into_result()?;
    trace::count("operators: a snapshot was restored");
    RESTORED.lock().push((directory.clone(), files));
    client.remove_snapshot(&directory, SNAPSHOT).await
}

pub(super) async fn check(client: &Client) -> Result<(), Error> {
    let restored = std::mem::take(&mut *RESTORED.lock());
    for (directory, files) in restored {
        verify(client, &directory, &files).await?;
        verify_policy(client, &directory, None).await?;
    }
    Ok(())
}

/// Makes a few random changes, both to `directory` and to `files`.
pub(super) async fn change(client: &Client, directory: &FsPath, files: &mut Files) -> Result<(), Error> {
    for _ in 0..4 {
        let name = fastrand::u8(..3).to_string();
        let file = below(directory, &name);
        let new = format!("{:7}", next_number())
            .repeat(if fastrand::bool() { 10 } else { 20_000 })
            .into_bytes();
        match (files.get_mut(&name), fastrand::u8(..4)) {
            (Some(content), 0) => {
                content.extend_from_slice(&new);
                client.open_file(&file).await?.append(new).await?;
            }
            (Some(content), 1) => {
                content.truncate(content.len() / 2);
                client.open_file(&file).await?.truncate(content.len() as u64).await?;
            }
            (Some(_), 2) => {
                client.delete(&file).await?;
                files.remove(&name);
            }
            _ => {
                put(client, &file, &new).await?;
                files.insert(name, new);
            }
        }
        pause(500).await;
    }
    Ok(())
}

async fn set_policy(client: &Client, directory: &FsPath, scheme: Option<Scheme>) -> Result<(), Error> {
    let operator = client.operator();
    match scheme {
        Some(_) => {
            operator
                .set_erasure_policy(directory, scheme, Duration::ZERO, true)
                .await?
        }
        None => operator.clear_erasure_policy(directory).await?,
    };
    verify_policy(client, directory, scheme).await
}

async fn verify_policy(client: &Client, directory: &FsPath, expected: Option<Scheme>) -> Result<(), Error> {
    let (found, _) = client.operator().erasure_usage(directory).await?;
    assert_eq!(
        found.map(|found| found.policy.scheme),
        expected,
        "{directory} has the wrong policy"
    );
    Ok(())
}

pub(super) async fn verify(client: &Client, directory: &FsPath, files: &Files) -> Result<(), Error> {
    let names = Vec::from_iter(client.list_all(directory).await?.into_iter().map(|entry| entry.name));
    assert_eq!(
        names,
        Vec::from_iter(files.keys().cloned()),
        "{directory} has the wrong files"
    );
    for (name, content) in files {
        assert!(
            client.read(&below(directory, name)).await? == *content,
            "{directory}/{name} has the wrong content"
        );
    }
    Ok(())
}
