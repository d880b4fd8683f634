//! Removes a tree of small files for good, and measures how long the answer takes, how fast its files are reclaimed and
//! their replicas dropped, and what clients notice meanwhile.
//!
//! Replicas are dropped when the last token to read them has expired, so there is a wait between the two steps. It is
//! reported, and belongs to neither.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use gabion_client::terminal::Columns;
use gabion_client::{Client, Config, CreateOptions, FsPath};

use crate::beside::{self, Load, LoadArguments, READ_BYTES_MAX};
use crate::files::{self, in_directory};
use crate::rates;

/// What is measured.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Reclaim {
    /// Number of 4 KiB files in the directory tree to delete
    #[arg(long, default_value_t = 100_000)]
    files: u64,
    /// Number of concurrent clients that create the files
    #[arg(long, default_value_t = 64)]
    clients: usize,
    #[command(flatten)]
    beside: LoadArguments,
}

/// The results of the measurement.
#[derive(Debug, serde::Serialize, serde::Deserialize)]
pub(crate) struct Reclaimed {
    files: u64,
    /// Milliseconds until the removal was answered.
    pub(crate) answer_ms: f64,
    steps: [Step; 2],
    clients: Vec<beside::Clients>,
}

impl Reclaimed {
    /// Returns the seconds from the answer to the removal until the last step had ended.
    pub(crate) fn seconds_until_free(&self) -> f64 {
        let [_, last] = &self.steps;
        last.after_seconds + last.seconds
    }
}

#[derive(Debug, serde::Serialize, serde::Deserialize)]
struct Step {
    what: String,
    /// Seconds from the answer to the removal until the step began.
    after_seconds: f64,
    seconds: f64,
    count: u64,
    per_second: f64,
}

const FILE_BYTES: u64 = 4 << 10;
const FILES_MIN: u64 = 1000;
/// Pause between two readings of the counts, which are half a second old themselves.
const LOOK: Duration = Duration::from_millis(250);
/// Longest duration of a step.
const PATIENCE: Duration = Duration::from_secs(3600);

/// Returns the number of chunks that files hold, and the number of replicas on the servers.
async fn held(client: &Client) -> Result<(u64, u64)> {
    let status = client.operator().status().await?;
    let replicas = status.server_infos().map(|server| server.load.chunks).sum();
    Ok((status.copies.iter().sum(), replicas))
}

/// Stores the tree, removes it, waits until it is reclaimed, and removes what else was stored.
pub(crate) async fn run(client: &Client, arguments: &Reclaim) -> Result<Reclaimed> {
    ensure!(arguments.clients > 0, "--clients must be at least 1");
    ensure!(
        arguments.files >= FILES_MIN,
        "--files must be at least {FILES_MIN}; with fewer files, the clients' background writes would distort the \
         measurement"
    );
    in_directory(client, "reclaim", async |top| measure(client, arguments, top).await).await
}

async fn measure(client: &Client, arguments: &Reclaim, top: &FsPath) -> Result<Reclaimed> {
    let (read, tree) = (top.join("read")?, top.join("tree")?);
    let mut file = client.create(&read, CreateOptions::default().parents(true)).await?;
    let piece = vec![9; 1 << 20];
    for _ in 0..READ_BYTES_MAX / piece.len() as u64 {
        file.write(&piece).await?;
    }
    file.finish().await?;
    let before = held(client).await?;
    let writers = rates::connect_many(&Config::discover()?, arguments.clients, 4).await?;
    files::put_many("put", &writers, &tree, arguments.files, FILE_BYTES).await?;
    drop(writers);
    let mut load = Load::begin(client, &arguments.beside, top, &read, READ_BYTES_MAX).await?;
    load.wait().await;
    load.enter("nothing is removed");
    load.wait().await;
    load.enter("the tree is taken apart");
    let began = Instant::now();
    client.delete_all(&tree).await?;
    let answered = Instant::now();
    let chunks = watch(client, &mut load, Of::Chunks(before.0), arguments.files, answered).await?;
    // Ten minutes of written files would fill a disk.
    load.rest();
    let replicas = watch(client, &mut load, Of::Replicas(before.1), arguments.files, answered).await?;
    Ok(Reclaimed {
        files: arguments.files,
        answer_ms: (answered - began).as_secs_f64() * 1000.0,
        steps: [chunks, replicas],
        clients: load.end("nothing is removed").await?,
    })
}

/// What a step counts, and how many there were before the tree was stored.
enum Of {
    Chunks(u64),
    Replicas(u64),
}

/// Waits until the chunks or replicas of the tree are gone, and returns the figures of the step. What clients write
/// meanwhile does not count.
async fn watch(client: &Client, load: &mut Load, of: Of, files: u64, answered: Instant) -> Result<Step> {
    let (what, before, times) = match of {
        Of::Chunks(before) => ("files taken apart", before, 1),
        Of::Replicas(before) => ("replicas dropped", before, 3),
    };
    let whole = files * times;
    let mut began = None;
    loop {
        ensure!(
            answered.elapsed() < PATIENCE,
            "the step \"{what}\" did not finish within an hour"
        );
        tokio::time::sleep(LOOK).await;
        let written = load.written() * times;
        let (chunks, replicas) = held(client).await?;
        let now = if times == 1 { chunks } else { replicas };
        let left = now.saturating_sub(before + written);
        // While clients write, the counts are off by a few.
        if began.is_none() && left + whole / 100 < whole {
            began = Some((Instant::now(), left));
            if times > 1 {
                load.enter("replicas are dropped");
            }
        }
        let Some((at, first)) = began.filter(|_| left <= whole / 100) else {
            continue;
        };
        let (seconds, count) = (at.elapsed().as_secs_f64(), first - left);
        return Ok(Step {
            what: what.to_owned(),
            after_seconds: (at - answered).as_secs_f64(),
            seconds,
            count,
            per_second: count as f64 / seconds.max(LOOK.as_secs_f64()),
        });
    }
}

/// Returns the results as a table.
pub(crate) fn table(reclaimed: &Reclaimed) -> String {
    let steps = Columns::of(&reclaimed.steps)
        .words("reclaimed", |step| &step.what)
        .rounded("start delay s", 1, |step| step.after_seconds)
        .rounded("seconds", 1, |step| step.seconds)
        .numbers("count", |step| step.count)
        .rounded("per second", 0, |step| step.per_second)
        .text();
    let answer = format!(
        "the request to delete {} files returned after {:.1} ms\n",
        reclaimed.files, reclaimed.answer_ms
    );
    format!("{answer}\n{steps}\n{}", beside::table(&reclaimed.clients))
}
