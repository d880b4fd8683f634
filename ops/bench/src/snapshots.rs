//! Measures what many snapshots cost other commands, and how long a diff and a restore take in a large tree.

use std::time::Instant;

use anyhow::{Result, ensure};
use futures_util::future::try_join_all;
use gabion_client::procedures::Control;
use gabion_client::procedures::restore::{self, Source};
use gabion_client::procedures::snapshot::diff;
use gabion_client::terminal::Columns;
use gabion_client::{Client, Config, CopyOptions, FsPath, snapshot_path};

use crate::files::{directory, in_directory, put};
use crate::{meta, rates, report, small};

const DIRECTORIES: u64 = 100;
/// Each directory has 24 hourly, 30 daily and 12 monthly snapshots.
const SNAPSHOTS: u64 = 66 * DIRECTORIES;
const CHANGES: u64 = 10;
/// The number of directories that are copied concurrently.
const COPIERS: usize = 4;

/// What is measured.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Snapshots {
    /// Number of files in each round of metadata operations
    #[arg(long, default_value_t = 20_000)]
    count: u64,
    /// Number of rounds; the median is reported
    #[arg(long, default_value_t = 7)]
    rounds: usize,
    /// Number of files in the tree that is compared and restored; ten of them change
    #[arg(long, default_value_t = 1_000_000)]
    files: u64,
    /// Number of files in each directory of that tree
    #[arg(long, default_value_t = 1000)]
    per_directory: u64,
}

/// One result.
#[derive(Debug, serde::Serialize)]
pub(crate) struct Figure {
    what: String,
    value: f64,
}

pub(crate) async fn run(client: &Client, arguments: &Snapshots) -> Result<Vec<Figure>> {
    ensure!(
        arguments.count.min(arguments.files) >= CHANGES && arguments.rounds > 0 && arguments.per_directory > 0,
        "--count and --files must be at least {CHANGES}, and the other numbers at least 1"
    );
    let clients = rates::connect_many(&Config::discover()?, small::DEFAULT_CLIENTS, small::DEFAULT_SESSIONS).await?;
    let mut figures = in_directory(client, "snapshots", async |top| {
        slowdown(&clients, top, arguments).await
    })
    .await?;
    figures.extend(
        in_directory(client, "diff", async |top| {
            diff_and_restore(&clients, top, arguments).await
        })
        .await?,
    );
    Ok(figures)
}

/// Runs the steps of the benchmark `meta` in one of the directories, alternately without and with the snapshots.
async fn slowdown(clients: &[Client], top: &FsPath, arguments: &Snapshots) -> Result<Vec<Figure>> {
    for number in 0..DIRECTORIES {
        clients[0].create_dir(&directory(top, number)).await?;
    }
    let mut turn = 0;
    let run = async |side: usize| {
        turn += 1;
        let (work, count) = (directory(&directory(top, 0), turn), [0, SNAPSHOTS][side]);
        clients[0].create_dir(&work).await?;
        let snapshots =
            Vec::from_iter((0..count).map(|number| (directory(top, number % DIRECTORIES), number.to_string())));
        for batch in snapshots.chunks(clients.len()) {
            try_join_all(
                batch
                    .iter()
                    .zip(clients)
                    .map(|((of, name), client)| client.create_snapshot(of, name)),
            )
            .await?;
        }
        let steps = meta::steps(&work, clients.to_vec(), arguments.count).await;
        for batch in snapshots.chunks(clients.len()) {
            try_join_all(
                batch
                    .iter()
                    .zip(clients)
                    .map(|((of, name), client)| client.remove_snapshot(of, name)),
            )
            .await?;
        }
        steps
    };
    let [without, with] = report::interleave(arguments.rounds, run).await?;
    let figure = |step: usize| {
        let ratios = with
            .iter()
            .zip(&without)
            .map(|(with, without)| with[step].per_second / without[step].per_second);
        Figure {
            what: format!("{}: relative speed with {SNAPSHOTS} snapshots", with[0][step].what),
            value: report::median(&Vec::from_iter(ratios)),
        }
    };
    Ok((0..with[0].len()).map(figure).collect())
}

async fn diff_and_restore(clients: &[Client], top: &FsPath, arguments: &Snapshots) -> Result<Vec<Figure>> {
    let (client, control, root) = (&clients[0], Control::new(), top.clone());
    let Snapshots {
        files, per_directory, ..
    } = *arguments;
    let (per_directory, first) = (per_directory.min(files), directory(top, 0));
    let files = files.next_multiple_of(per_directory);
    client.create_dir(&first).await?;
    let file =
        move |number: u64| directory(&root, number / per_directory).join(&format!("f{:08}", number % per_directory));
    let changed = Vec::from_iter((0..CHANGES).map(|number| file(number * files / CHANGES)));
    let create = move |client: Client, number| {
        let path = file(number);
        async move { put(&client, &path?, &[]).await }
    };
    rates::drive("create", clients, per_directory, create).await?;
    // A copy creates hundreds of files with each command.
    let root = top.clone();
    let copy = move |client: Client, number: u64| {
        let (from, to) = (first.clone(), directory(&root, number + 1));
        async move {
            Box::pin(client.copy_tree(&from, &to, CopyOptions::default())).await?;
            anyhow::Ok(client)
        }
    };
    rates::share(vec![client.clone(); COPIERS], files / per_directory - 1, copy).await?;
    client.create_snapshot(top, "s").await?;
    for path in changed {
        client.open_file(&path?).await?.append(vec![1]).await?;
    }
    let (began, mut found) = (Instant::now(), 0);
    let count = |_| {
        found += 1;
        anyhow::Ok(())
    };
    diff(client, &snapshot_path(top, "s")?, top, &control, count).await?;
    let compared = Instant::now();
    let source = Source::Snapshot {
        path: top.clone(),
        name: "s".to_owned(),
    };
    let restored = restore::plan(client, &source, &restore::Options::default(), &control)
        .await?
        .apply(&control)
        .await?
        .files;
    let times = [("diff", compared - began), ("restore", compared.elapsed())];
    client.remove_snapshot(top, "s").await?;
    ensure!(
        [found, restored] == [CHANGES; 2],
        "{found} changes were found, and {restored} files were restored"
    );
    let figures = times.map(|(what, took)| Figure {
        what: format!("{what}: seconds for {CHANGES} of {files} files"),
        value: took.as_secs_f64(),
    });
    Ok(figures.into())
}

/// Returns the results as a table.
pub(crate) fn table(figures: &[Figure]) -> String {
    Columns::of(figures)
        .words("what", |figure| &figure.what)
        .rounded("result", 3, |figure| figure.value)
        .text()
}
