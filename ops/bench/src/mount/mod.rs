//! Measures a mounted directory beside the client library, which does the same work in turns with it.

mod tree;

use std::fs::File;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use gabion_client::terminal::Columns;
use gabion_client::{Client, CreateOptions, FsPath};
use gabion_protocol::config::Size;
use serde::Serialize;

use crate::data::{Scratch, download, on_threads};
use crate::files::{own_path, put};
use crate::{rates, report};

static SMALL: [u8; 4096] = [7; 4096];
const MIB: usize = 1 << 20;

/// What is measured. The defaults take about a minute.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Mount {
    /// Size of the large file
    #[arg(long, default_value = "512MiB")]
    size: Size,
    /// Number of 4 KiB files per round
    #[arg(long, default_value_t = 500, value_parser = clap::value_parser!(u64).range(1..))]
    count: u64,
    /// Number of entries in the directory to list
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u64).range(1..))]
    entries: u64,
    /// Number of rounds; the median is reported
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u64).range(1..))]
    rounds: u64,
    /// Directory in which to create the local file and the mount point
    #[arg(long, default_value = ".")]
    dir: PathBuf,
}

/// What is expected of a step.
#[derive(Debug, Clone, Copy, Serialize)]
#[serde(rename_all = "snake_case")]
enum Goal {
    /// At least this share of the library's speed.
    Ratio(f64),
    /// At most so many milliseconds for one unit.
    Millis(f64),
}

/// The rounds of one step.
#[derive(Debug, Serialize)]
pub(crate) struct Step {
    what: String,
    /// How many MiB, files or calls a round has.
    units: f64,
    goal: Goal,
    library_seconds: Vec<f64>,
    mount_seconds: Vec<f64>,
}

/// A mount with the default settings, except that it bypasses the trash. It ends when this is dropped.
struct Mounted {
    path: PathBuf,
    program: PathBuf,
}

impl Mounted {
    fn new(directory: &FsPath, path: PathBuf) -> Result<Self> {
        std::fs::create_dir_all(&path)?;
        let program = std::env::current_exe()?.with_file_name("gabion-mount");
        let status = Command::new(&program)
            // The benchmark leaves nothing in the trash.
            .args(["--quiet", "--now", directory.as_str()])
            .arg(&path)
            .status();
        ensure!(
            status.context("cannot run gabion-mount")?.success(),
            "gabion-mount could not mount the cluster"
        );
        Ok(Self { path, program })
    }

    /// Does `work` in the mount, and returns the seconds that it took.
    async fn time(&self, work: impl FnOnce(&Path) -> io::Result<()> + Send + 'static) -> Result<f64> {
        let path = self.path.clone();
        timed(async { Ok(tokio::task::spawn_blocking(move || work(&path)).await??) }).await
    }
}

impl Drop for Mounted {
    fn drop(&mut self) {
        // The program says itself why it fails.
        let _ = Command::new(&self.program)
            .args(["--unmount", "--lazy"])
            .arg(&self.path)
            .status();
    }
}

struct Bench<'a> {
    client: &'a Client,
    arguments: &'a Mount,
    top: FsPath,
    steps: Vec<Step>,
}

/// Measures all steps, and removes their files.
pub(crate) async fn run(client: &Client, arguments: &Mount) -> Result<Vec<Step>> {
    let top = own_path("mount")?;
    client.create_dir_all(&top).await?;
    let mut bench = Bench {
        client,
        arguments,
        top,
        steps: Vec::new(),
    };
    let measured = Box::pin(bench.rounds()).await;
    client.delete_all(&bench.top).await?;
    measured.map(|()| bench.steps)
}

impl Bench<'_> {
    async fn rounds(&mut self) -> Result<()> {
        let scratch = Scratch::new(&self.arguments.dir)?;
        let source = scratch.make_source(self.arguments.size.0)?;
        self.client.create_dir(&self.path("names")?).await?;
        self.put_many(64, self.arguments.entries, &[], |number| format!("names/{number}"))
            .await?;
        for _ in 0..self.arguments.rounds {
            self.client.create_dir(&self.path("round")?).await?;
            // A new mount, of which the kernel has nothing cached.
            let mount = Mounted::new(&self.top, scratch.path().join("mounted"))?;
            self.names(&mount).await?;
            self.small_files(&mount, 1, Goal::Ratio(0.6)).await?;
            self.small_files(&mount, 32, Goal::Ratio(0.7)).await?;
            self.large_file(&mount, source.clone()).await?;
            self.tree(&scratch.path().join("tree")).await?;
            self.client.delete_all(&self.path("round")?).await?;
        }
        Ok(())
    }

    async fn large_file(&mut self, mount: &Mounted, source: PathBuf) -> Result<()> {
        let (path, bytes) = (self.path("round/uploaded")?, self.arguments.size.0);
        let downloaded = source.with_file_name("downloaded");
        let units = bytes as f64 / MIB as f64;
        let upload = self
            .client
            .upload_file(&path, CreateOptions::default(), File::open(&source)?, bytes, |_| ());
        let library = timed(Box::pin(async { Ok(upload.await?) })).await?;
        let written = mount.time(move |top| {
            let file = File::create(top.join("round/written"))?;
            copy(File::open(source)?, &file, bytes)?;
            file.sync_all()
        });
        let seconds = written.await?;
        self.record("MiB written and synced", units, Goal::Ratio(0.8), library, seconds);

        // Both find it in the memory of the chunkservers, and both fill the page cache of this machine with it.
        let file = self.client.open(&path).await?;
        let mut stream = file.stream();
        while stream.next().await?.is_some() {}
        let library = timed(Box::pin(download(&file, &downloaded))).await?;
        std::fs::remove_file(downloaded)?;
        let read = mount.time(move |top| copy(File::open(top.join("round/uploaded"))?, io::sink(), bytes));
        self.record("MiB read", units, Goal::Ratio(0.7), library, read.await?);
        Ok(())
    }

    async fn small_files(&mut self, mount: &Mounted, threads: usize, goal: Goal) -> Result<()> {
        // The kernel makes one file at a time in a directory, so each thread has its own.
        let directory = move |number: u64| format!("round/{threads}-{}", number % threads as u64);
        for thread in 0..threads as u64 {
            self.client.create_dir(&self.path(&directory(thread))?).await?;
        }
        let count = self.arguments.count;
        let library = self
            .put_many(threads, count, &SMALL, move |number| {
                format!("{}/put-{number}", directory(number))
            })
            .await?;
        let written = mount.time(move |top| {
            let write = |number| {
                let mut file = File::create(top.join(format!("{}/{number}", directory(number))))?;
                file.write_all(&SMALL)?;
                file.sync_all()
            };
            on_threads(threads, &|first| {
                (first as u64..count).step_by(threads).try_for_each(write)
            })
        });
        let what = format!("files of 4 KiB, {threads} at a time");
        self.record(&what, count as f64, goal, library, written.await?);
        Ok(())
    }

    async fn names(&mut self, mount: &Mounted) -> Result<()> {
        let (entries, calls) = (self.arguments.entries, self.arguments.entries.min(2000));
        let paths = self.paths(calls, |number| format!("names/{number}"))?;
        let library = time_each(&paths, async |path| self.client.stat(path).await).await?;
        for (what, files, millis) in [("stat", calls, 0.25), ("stat from the cache", 1, 0.01)] {
            // In ascending order, the mount would answer from listings.
            let stat = move |top: &Path, call| {
                top.join(format!("names/{}", files - 1 - call % files))
                    .metadata()
                    .map(drop)
            };
            let seconds = mount
                .time(move |top| (0..calls).try_for_each(|call| stat(top, call)))
                .await?;
            self.record(what, calls as f64, Goal::Millis(millis), library, seconds);
        }
        let library = timed(async { Ok(self.client.list_all(&self.path("names")?).await?) }).await?;
        let listed = mount.time(|top| {
            top.join("names")
                .read_dir()?
                .try_for_each(|entry| entry?.metadata().map(drop))
        });
        let what = "entries listed, each with stat";
        self.record(what, entries as f64, Goal::Millis(0.015), library, listed.await?);
        Ok(())
    }

    /// Stores `count` files through the library, `at_once` at a time, and returns the seconds that it took.
    async fn put_many(
        &self,
        at_once: usize,
        count: u64,
        content: &'static [u8],
        name: impl Fn(u64) -> String + Clone + Send + Sync + 'static,
    ) -> Result<f64> {
        let (top, clients) = (self.top.clone(), vec![self.client.clone(); at_once]);
        let stored = rates::drive("put", &clients, count, move |client, number| {
            let path = FsPath::parse(&format!("{top}/{}", name(number)));
            async move { put(&client, &path?, content).await }
        });
        Ok(stored.await?.seconds)
    }

    fn path(&self, below: &str) -> Result<FsPath> {
        Ok(FsPath::parse(&format!("{}/{below}", self.top))?)
    }

    fn paths(&self, count: u64, name: impl Fn(u64) -> String) -> Result<Vec<FsPath>> {
        (0..count).map(|number| self.path(&name(number))).collect()
    }

    fn record(&mut self, what: &str, units: f64, goal: Goal, library: f64, mount: f64) {
        match self.steps.iter_mut().find(|step| step.what == what) {
            Some(step) => {
                step.library_seconds.push(library);
                step.mount_seconds.push(mount);
            }
            None => self.steps.push(Step {
                what: what.to_owned(),
                units,
                goal,
                library_seconds: vec![library],
                mount_seconds: vec![mount],
            }),
        }
    }
}

async fn timed<T>(work: impl Future<Output = Result<T>>) -> Result<f64> {
    let began = Instant::now();
    work.await.map(|_| began.elapsed().as_secs_f64())
}

/// Returns the seconds that it takes to call `call` for one path after the other.
async fn time_each<T>(paths: &[FsPath], call: impl AsyncFn(&FsPath) -> Result<T, gabion_client::Error>) -> Result<f64> {
    let began = Instant::now();
    for path in paths {
        Box::pin(call(path)).await?;
    }
    Ok(began.elapsed().as_secs_f64())
}

/// Copies exactly `bytes` bytes, a MiB at a time.
fn copy(mut from: impl Read, mut to: impl Write, bytes: u64) -> io::Result<()> {
    let mut buffer = vec![0; MIB];
    (0..bytes).step_by(MIB).try_for_each(|offset| {
        let piece = &mut buffer[..(bytes - offset).min(MIB as u64) as usize];
        from.read_exact(piece)?;
        to.write_all(piece)
    })
}

/// Returns the steps as a table.
pub(crate) fn table(steps: &[Step]) -> String {
    let library = |step: &Step| step.units / report::median(&step.library_seconds);
    let mount = |step: &Step| step.units / report::median(&step.mount_seconds);
    let ratio = |step: &Step| mount(step) / library(step);
    let millis = |step: &Step| 1000.0 / mount(step);
    let goal = |step: &Step| match step.goal {
        Goal::Ratio(least) => (format!("ratio ≥ {least}"), ratio(step) >= least),
        Goal::Millis(most) => (format!("≤ {most} ms"), millis(step) <= most),
    };
    Columns::of(steps)
        .words("what", |step| &step.what)
        .rounded("library/s", 0, library)
        .rounded("mount/s", 0, mount)
        .numbers("ratio", |step| format!("{:.2}", ratio(step)))
        .numbers("ms each", |step| format!("{:.3}", millis(step)))
        .words("goal", |step| goal(step).0)
        .words("holds", |step| if goal(step).1 { "yes" } else { "no" })
        .text()
}
