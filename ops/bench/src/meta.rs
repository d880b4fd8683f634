//! Measures operations on names: create, stat, list, rename, delete.
//!
//! Each create is one command with a reply of its own; clients share nothing but the connection. The time of one
//! `fdatasync` on this machine is measured as well, because every change waits for at least one on a majority of the masters.

use std::io::Write;
use std::path::Path;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use gabion_client::{Client, Config, CreateOptions, FsPath};

use crate::files::{directory, in_directory};
use crate::rates::{self, Rates};

/// What is measured.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Meta {
    /// Number of concurrent clients; with a comma-separated list, the benchmark runs once for each number
    #[arg(long, value_delimiter = ',', default_value = "1,16,64,256")]
    clients: Vec<usize>,
    /// Number of sessions to spread the clients over; each session has its own connections
    #[arg(long, default_value_t = 4)]
    sessions: usize,
    /// Number of files to create in each run (divided by 10 for single-client runs)
    #[arg(long, default_value_t = 20_000)]
    count: u64,
    /// Directory in which to measure fdatasync latency; it should be on the disk that the masters use
    #[arg(long, default_value = ".")]
    dir: std::path::PathBuf,
}

/// Entries in one page, as many as `gabion list` requests.
const PAGE: u32 = 1000;

/// Runs all steps for each number of clients.
pub(crate) async fn run(client: &Client, arguments: &Meta) -> Result<Vec<Rates>> {
    ensure!(arguments.count >= 10, "--count must be at least 10");
    let mut all = vec![fdatasync(&arguments.dir)?];
    for clients in &arguments.clients {
        ensure!(*clients > 0, "--clients must be at least 1");
        let count = arguments.count / if *clients == 1 { 10 } else { 1 };
        let clients = rates::connect_many(&Config::discover()?, *clients, arguments.sessions).await?;
        all.extend(in_directory(client, "meta", async |top| steps(top, clients, count).await).await?);
    }
    Ok(all)
}

/// Measures how long the disk of `dir` takes to make 4 KiB in an allocated file durable.
pub(crate) fn fdatasync(dir: &Path) -> Result<Rates> {
    const TIMES: usize = 200;
    let path = dir.join(format!("gabion-bench-fdatasync-{}", std::process::id()));
    let mut file = std::fs::File::create(&path).with_context(|| format!("cannot create {}", path.display()))?;
    let timed = (|| {
        file.write_all(&vec![0; TIMES * 4096])?;
        file.sync_all()?;
        let began = Instant::now();
        let mut millis = Vec::with_capacity(TIMES);
        for index in 0..TIMES {
            let at = Instant::now();
            std::os::unix::fs::FileExt::write_all_at(&file, &[1; 4096], index as u64 * 4096)?;
            file.sync_data()?;
            millis.push(at.elapsed().as_secs_f64() * 1000.0);
        }
        let seconds = began.elapsed().as_secs_f64();
        anyhow::Ok(Rates::new("fdatasync of 4 KiB", 1, seconds, &millis))
    })();
    std::fs::remove_file(&path)?;
    timed
}

/// Creates, reads, lists, renames and deletes `count` files in the existing directory `top`.
pub(crate) async fn steps(top: &FsPath, clients: Vec<Client>, count: u64) -> Result<Vec<Rates>> {
    // Each directory has one page of files, so that listing reads whole pages and no directory is unusually large.
    let directories = count.div_ceil(u64::from(PAGE));
    for number in 0..directories {
        clients[0].create_dir(&directory(top, number)).await?;
    }
    let mut all = Vec::new();
    for (what, step, count) in [
        ("create", Step::Create, count),
        ("stat", Step::Stat, count),
        ("list a page of 1,000", Step::List { directories }, (count / 20).max(10)),
        ("rename", Step::Rename, count),
        ("delete", Step::Delete, count),
    ] {
        let top = top.clone();
        let once = move |client, number| step.run(client, top.clone(), number);
        all.push(rates::drive(what, &clients, count, once).await?);
    }
    Ok(all)
}

/// An operation on names.
#[derive(Clone, Copy)]
enum Step {
    Create,
    Stat,
    List { directories: u64 },
    Rename,
    Delete,
}

impl Step {
    /// Carries out operation `number` of this step below `top`. Fails as the client's call does.
    async fn run(self, client: Client, top: FsPath, number: u64) -> Result<()> {
        let file = |name: &str| directory(&top, number / u64::from(PAGE)).join(&format!("{name}{number:08}"));
        match self {
            Self::Create => drop(client.create_empty(&file("f")?, CreateOptions::default()).await?),
            Self::Stat => drop(client.stat(&file("f")?).await?),
            Self::List { directories } => drop(client.list(&directory(&top, number % directories), None, PAGE).await?),
            Self::Rename => drop(client.move_to(&file("f")?, &file("g")?).await?),
            Self::Delete => drop(client.delete(&file("g")?).await?),
        }
        Ok(())
    }
}
