//! A mount and two clients read a tree under leases, while one of the clients keeps raising a version in it by different kinds of change.
//!
//! Invariant: once a change has been acknowledged, or anybody has seen it, no later read shows an older state.

use std::collections::BTreeMap;
use std::sync::Arc;

use gabion_client::{
    ChangeOptions, Channel, ChannelOptions, Client, CreateOptions, Error, FsPath, Ino, Leases, Metadata, Role,
};
use gabion_protocol::messages::master::{Edit, EditAction, FileTime, Mutation, MutationTimes};
use parking_lot::Mutex;

use super::rounds::{Round, repeat};
use crate::mount::{self, Errno, Mount};
use crate::run::{self, Check};
use crate::workload::{below, next_number, one_in, path, pause, unless_outage};
use crate::{cluster, trace};

/// What has been acknowledged or seen of one tree.
#[derive(Debug, Clone, Copy, Default)]
struct Known {
    /// The modification time of `a/b/file`.
    version: i64,
    /// The number of entries in `names`, which are numbered from 1.
    names: usize,
    /// A former `a/b`, whose parent has been removed.
    removed: Option<Ino>,
}

/// The trees by their numbers. After an error the writer begins a new one, so a late command cannot lower a version.
static TREES: Mutex<BTreeMap<u64, Known>> = Mutex::new(BTreeMap::new());

fn learn(tree: u64, change: impl FnOnce(&mut Known)) {
    change(TREES.lock().entry(tree).or_default());
}

pub(crate) async fn start() -> Check {
    let start = |number| cluster::add_client(&format!("leases{number}"), move || work(number == 0));
    let hosts: Vec<_> = (0..2).map(start).collect();
    let mount = Mount::start("leases2", "/", |_| ()).await;
    let program = repeat(mount.clone(), read_mounted);
    Box::pin(async move {
        for host in hosts {
            cluster::finished(host).await;
        }
        program.await.expect("a panic ends the process");
        cluster::stop(mount.host).await;
        cluster::retire(mount.host);
    })
}

async fn work(writes: bool) {
    let client = cluster::connect(cluster::client_config(Role::Client, "leases")).await;
    let lease_bytes = if one_in(5) { 8 << 10 } else { 1 << 20 };
    let (leases, channel) = (client.leases(), lease_channel(&client, lease_bytes));
    let writing = async {
        while writes && !run::is_over() {
            unless_outage(write(&client).await);
            pause(300).await;
        }
    };
    let reading = async {
        while !run::is_over() {
            unless_outage(read(&leases).await);
            // During a long pause, the writer has its directories to itself, and keeps their leases.
            pause(if one_in(30) { 2000 } else { 60 }).await;
        }
        channel.close_leases().await;
    };
    tokio::select! {
        _ = async { tokio::join!(Box::pin(writing), Box::pin(reading)) } => {}
        never = channel.run(&drop) => match never {},
    }
}

/// Returns a channel that asks only for leases.
pub(crate) fn lease_channel(client: &Client, lease_bytes: usize) -> Channel {
    client.channel(ChannelOptions {
        lease_bytes,
        ..ChannelOptions::default()
    })
}

fn with_version(version: i64) -> ChangeOptions {
    let mut options = ChangeOptions::default();
    options.attributes.modified_ms = Some(version);
    options
}

/// Creates `b/file` in `directory`, and returns the inode of `b`.
async fn build(client: &Client, directory: &FsPath, version: i64) -> Result<Ino, Error> {
    let ino = client.create_dir_all(&below(directory, "b")).await?.ino;
    client
        .at(ino)
        .create_empty(&path("/file"), CreateOptions::default(), with_version(version))
        .await?;
    Ok(ino)
}

async fn write(client: &Client) -> Result<(), Error> {
    let (tree, root) = (next_number(), client.at(Ino::ROOT));
    let at = |name: &str| path(&format!("/leases/{tree}/{name}"));
    client.create_dir_all(&at("names")).await?;
    let (mut directory, file) = (build(client, &at("a"), 0).await?, at("a/b/file"));
    learn(tree, |_| ());
    for version in (1..8).take_while(|_| !run::is_over()) {
        pause(400).await;
        let other = at(&format!("other{version}"));
        match fastrand::u8(..4) {
            0 => drop(root.update(&file, with_version(version)).await?),
            1 => {
                root.create_empty(&other, CreateOptions::default(), with_version(version))
                    .await?;
                root.move_over(&other, Ino::ROOT, &file, ChangeOptions::default())
                    .await?;
            }
            2 => {
                link(client, &file, &other).await?;
                pause(200).await;
                root.update(&other, with_version(version)).await?;
            }
            _ => {
                let old = std::mem::replace(&mut directory, build(client, &other, version).await?);
                client.delete_all(&at("a")).await?;
                learn(tree, |known| known.removed = Some(old));
                root.move_to(&other, Ino::ROOT, &at("a"), ChangeOptions::default())
                    .await?;
            }
        }
        learn(tree, |known| known.version = version);
        client.create_dir_all(&at(&format!("names/{version}"))).await?;
        learn(tree, |known| known.names = version as usize);
        read(&client.leases()).await?;
    }
    Ok(())
}

async fn link(client: &Client, file: &FsPath, name: &FsPath) -> Result<(), Error> {
    let action = EditAction::HardLink {
        file: client.leases().stat(Ino::ROOT, file).await?.entry.ino,
    };
    let edit = Edit {
        base: Ino::ROOT,
        path: name.clone(),
        action,
        options: ChangeOptions::default(),
    };
    let times = MutationTimes {
        now: FileTime::new(0, 0),
        modified: None,
        accessed: None,
    };
    client.mutate(vec![Mutation { edit, times }]).await.map(drop)
}

/// Resolves `names` one by one, because a lease covers one directory.
pub(crate) async fn walk(leases: &Leases, base: Ino, names: &str) -> Result<Option<Metadata>, Error> {
    let mut found: Option<Metadata> = None;
    for name in names.split('/') {
        let directory = found.map_or(base, |found| found.entry.ino);
        found = match leases.stat(directory, &below(&FsPath::root(), name)).await {
            Err(error) if error.is_not_found() => return Ok(None),
            found => Some(found?),
        };
    }
    Ok(found)
}

fn newest() -> Option<(u64, Known)> {
    TREES.lock().last_key_value().map(|(tree, known)| (*tree, *known))
}

async fn read_mounted(round: Arc<Round>) -> mount::Result<()> {
    while let Some((tree, before)) = newest().filter(|_| !run::is_over()) {
        let version = match round.process.stat(&format!("leases/{tree}/a/b/file")).await {
            // The writer is replacing `a`.
            Err(Errno::NOENT) => before.version,
            file => i64::from(file?.modified.1 / 1_000_000),
        };
        let names = round.process.readdir(&format!("leases/{tree}/names")).await?.len();
        assert!(
            version >= before.version && names >= before.names,
            "a mount shows version {version} and {names} names of tree {tree} after {before:?}"
        );
        learn(tree, |known| {
            (known.version, known.names) = (known.version.max(version), known.names.max(names))
        });
        pause(if one_in(15) { 2000 } else { 120 }).await;
    }
    Ok(())
}

async fn read(leases: &Leases) -> Result<(), Error> {
    let Some((tree, before)) = newest() else {
        return Ok(());
    };
    if let Some(removed) = before.removed {
        assert_eq!(
            walk(leases, removed, "file").await?,
            None,
            "a lease has outlasted the removal of its tree"
        );
    }
    if let Some(file) = walk(leases, Ino::ROOT, &format!("leases/{tree}/a/b/file")).await? {
        let version = file.entry.modified_ms;
        assert!(
            version >= before.version,
            "a lease shows version {version} of tree {tree} after {before:?}"
        );
        learn(tree, |known| known.version = known.version.max(version));
        if leases.known(file.entry.ino).is_some() {
            trace::count("leases: a file was leased");
        }
    }
    let names = walk(leases, Ino::ROOT, &format!("leases/{tree}/names"))
        .await?
        .expect("no lease hides a directory");
    let count = match fastrand::bool() {
        true => names.posix.expect("the cluster counts links").links as usize - 2,
        false => {
            let listed = leases
                .list(names.entry.ino, &FsPath::root(), None, 100)
                .await?
                .entries
                .len();
            learn(tree, |known| known.names = known.names.max(listed));
            listed
        }
    };
    assert!(
        count >= before.names,
        "a lease shows {count} names in tree {tree} after {before:?}"
    );
    Ok(())
}
