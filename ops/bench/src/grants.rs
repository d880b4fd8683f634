//! Measures what grants cost: the same work on one cluster, alternately with a full key and with a confined one.

use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use gabion_client::terminal::Columns;
use gabion_client::{Client, Config, Right};
use gabion_protocol::keys::RootKey;

use crate::rates::{self, Rates};
use crate::small::{self, Small};
use crate::teams::Team;
use crate::{meta, report};

/// What is measured.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Grants {
    /// Number of files in each round
    #[arg(long, default_value_t = 10_000)]
    count: u64,
    /// Number of rounds; the median is reported
    #[arg(long, default_value_t = 11)]
    rounds: usize,
    /// The directory of a cluster created by ops/cluster or gabion-local; its root key issues the confined key
    #[arg(long, env = "GABION_BENCH_CLUSTER", default_value = ".gabion")]
    cluster: PathBuf,
}

/// The speed of one step with both keys.
#[derive(Debug, serde::Serialize)]
pub(crate) struct Comparison {
    what: String,
    /// Median operations a second with the full key.
    full_per_second: f64,
    /// Median operations a second with the confined key.
    confined_per_second: f64,
    /// The confined key's speed divided by the full key's, in each round.
    ratios: Vec<f64>,
    /// The median of `ratios`.
    ratio: f64,
}

/// The name of the confined key.
const KEY: &str = "gabion-bench";

/// Runs the steps of the benchmarks `small` and `meta` with both keys. The full key is that of `client`, an operator.
pub(crate) async fn run(client: &Client, arguments: &Grants) -> Result<Vec<Comparison>> {
    ensure!(
        arguments.count >= 10 && arguments.rounds > 0,
        "--count must be at least 10, and --rounds at least 1"
    );
    let root = RootKey::load(&arguments.cluster.join("keys/root.key")).context("cannot issue the confined key")?;
    let (full, path) = (Config::discover()?, crate::files::own_path("grants")?);
    client.create_dir_all(&path).await?;
    // The steps delete their files permanently.
    let team = Team::grant(client, &root, KEY.to_owned(), path.clone(), Right::Manage).await?;
    let mut turn = 0;
    let run = async |side: usize| {
        turn += 1;
        let (config, top) = ([&full, &team.config][side], path.join(&turn.to_string())?);
        let (files, names) = (top.join("files")?, top.join("names")?);
        client.create_dir_all(&names).await?;
        let mut steps = small::steps(config, &files, &Small::of_count(arguments.count)).await?;
        let clients = rates::connect_many(config, small::DEFAULT_CLIENTS, small::DEFAULT_SESSIONS).await?;
        steps.extend(meta::steps(&names, clients, arguments.count).await?);
        Ok(steps)
    };
    let measured = report::interleave(arguments.rounds, run).await;
    client.delete_all(&path).await?;
    team.withdraw(client).await?;
    let [full, confined] = measured?;
    let steps = 0..full[0].len();
    Ok(steps.map(|step| compare(&full, &confined, step)).collect())
}

fn compare(full: &[Vec<Rates>], confined: &[Vec<Rates>], step: usize) -> Comparison {
    let speeds = |rounds: &[Vec<Rates>]| -> Vec<f64> { rounds.iter().map(|steps| steps[step].per_second).collect() };
    let (what, full, confined) = (full[0][step].what.clone(), speeds(full), speeds(confined));
    let pairs = confined.iter().zip(&full);
    let ratios: Vec<_> = pairs.map(|(confined, full)| confined / full).collect();
    Comparison {
        what,
        full_per_second: report::median(&full),
        confined_per_second: report::median(&confined),
        ratio: report::median(&ratios),
        ratios,
    }
}

/// Returns the comparisons as a table.
pub(crate) fn table(steps: &[Comparison]) -> String {
    Columns::of(steps)
        .words("what", |step| &step.what)
        .rounded("full key, per second", 0, |step| step.full_per_second)
        .rounded("confined key, per second", 0, |step| step.confined_per_second)
        .rounded("ratio", 2, |step| step.ratio)
        .rounded("lowest", 2, |step| report::percentile(&step.ratios, 0.0))
        .rounded("highest", 2, |step| report::percentile(&step.ratios, 1.0))
        .text()
}
