//! Runs the chosen cases side by side, and reports on them.

mod process;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::time::Instant;

use anyhow::{Context as _, bail, ensure};
use futures_util::future::try_join_all;
use gabion_protocol::output;

use crate::case::{Case, Kind, SECONDS};
use crate::trace::{self, Counts};
use crate::{faults, known, scenarios, tree};
use process::Outcome;

/// The beginnings of the log messages and counters that show whether the seeds test anything.
const RARE: &str = include_str!("../../rare.txt");
/// How much of the trace a failure shows.
const LAST_EVENTS: usize = 40;
const DEFAULT_SEEDS: u64 = 20;
const PROGRESS_EVERY: u64 = 100;

/// Simulate whole clusters under faults. The same seed always gives the same run.
#[derive(clap::Parser)]
#[command(bin_name = "ops/simulate")]
pub(crate) struct Options {
    /// Run this many seeds [default: 20, or 1 for each scenario]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    seeds: Option<u64>,
    /// Begin with this seed
    #[arg(long, value_name = "S", default_value_t = 1)]
    first: u64,
    /// Run only this seed
    #[arg(long, value_name = "S", conflicts_with_all = ["seeds", "first"])]
    seed: Option<u64>,
    /// Run the fixed scenarios instead of random operations and faults
    #[arg(long)]
    scenarios: bool,
    /// Run only the scenario with this name, or else those whose names contain it
    #[arg(long, value_name = "NAME", conflicts_with = "scenarios")]
    scenario: Option<String>,
    /// Skip the seeds of the other kind
    #[arg(long, value_name = "KIND", conflicts_with_all = ["seed", "scenarios", "scenario"])]
    only: Option<Kind>,
    /// Begin at the previous feature level, and raise it during the faults
    #[arg(long, conflicts_with_all = ["scenarios", "scenario"])]
    upgrade: bool,
    /// Inject faults for this long, instead of the 4 to 20 seconds that a seed chooses. The scenario of churn runs for this long.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=86_400))]
    #[arg(conflicts_with = "scenarios")]
    fault_seconds: Option<u64>,
    /// Run each seed twice, and fail if the traces differ
    #[arg(long)]
    twice: bool,
    /// Print the whole trace. RUST_LOG adds to it, as in RUST_LOG=openraft=debug.
    #[arg(long)]
    trace: bool,
    /// Print how often each rare branch and each pair of features was reached, and fail if one never was
    #[arg(long)]
    coverage: bool,
    /// Stop after the first failure
    #[arg(long)]
    fail_fast: bool,
    /// Run this many seeds at a time [default: one for each core]
    #[arg(long, value_name = "J")]
    jobs: Option<NonZeroUsize>,
}

impl Options {
    fn cases(&self) -> anyhow::Result<impl Iterator<Item = Case>> {
        let filter = self.scenario.as_deref().or_else(|| self.scenarios.then_some(""));
        let names: Vec<_> = scenarios::all().map(|scenario| scenario.name).collect();
        let chosen = match filter {
            None => vec![None],
            Some(filter) => {
                let is_exact = scenarios::all().any(|scenario| scenario.name == filter);
                let matches = |name: &&str| *name == filter || (!is_exact && name.contains(filter));
                names.iter().copied().filter(matches).map(Some).collect()
            }
        };
        ensure!(
            !chosen.is_empty(),
            "no scenario has that name; the scenarios are:\n{}",
            names.join("\n")
        );
        let default = if self.seed.is_some() || filter.is_some() {
            1
        } else {
            DEFAULT_SEEDS
        };
        let first = self.seed.unwrap_or(self.first);
        let last = first.checked_add(self.seeds.unwrap_or(default) - 1);
        let seeds = first..=last.context("the last seed does not fit into 64 bits")?;
        let seeds = seeds.filter(|seed| self.only.is_none_or(|kind| kind == Kind::of(*seed)));
        Ok(seeds.flat_map(move |seed| {
            chosen.clone().into_iter().map(move |name| Case {
                seed,
                scenario: name.map(str::to_owned),
                upgrades: self.upgrade,
                fault_seconds: self.fault_seconds,
            })
        }))
    }
}

#[derive(Default)]
struct Report {
    passed: u64,
    failed: Vec<String>,
    /// The totals of the rare branches.
    reached: Counts,
    /// The cases that have met each known failure.
    known: BTreeMap<&'static str, Vec<Case>>,
    seconds: u64,
}

fn rare_branches() -> impl Iterator<Item = String> {
    let listed = RARE.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    listed
        .map(str::to_owned)
        .chain(faults::counters())
        .chain(tree::pair_counters())
}

impl Report {
    fn add(&mut self, case: &Case, outcome: Outcome, options: &Options) -> std::io::Result<()> {
        if options.trace {
            output::data(&outcome.trace)?;
        }
        match outcome.result {
            Ok(counts) => {
                self.passed += 1;
                self.seconds += trace::sum(&counts, SECONDS);
                for branch in rare_branches() {
                    *self.reached.entry(branch.clone()).or_default() += trace::sum(&counts, &branch);
                }
                for known in known::ALL {
                    if counts.contains_key(&format!("{}{}", known::COUNTER, known.name)) {
                        self.known.entry(known.name).or_default().push(case.clone());
                    }
                }
                if self.passed.is_multiple_of(PROGRESS_EVERY) {
                    output::note(format!(
                        "{} passed and {} failed so far",
                        self.passed,
                        self.failed.len()
                    ));
                }
            }
            Err(reason) => {
                self.failed.push(format!("  ops/simulate {case}"));
                if !options.trace {
                    let events: Vec<_> = outcome.trace.lines().collect();
                    let last = events[events.len().saturating_sub(LAST_EVENTS)..].join("\n");
                    output::data(&format!("\nthe last events of {case}:\n{last}\n"))?;
                }
                let twice = if options.twice { " --twice" } else { "" };
                output::data(&format!(
                    "FAILED {case}\n{reason}\nreplay it with: ops/simulate {case}{twice} --trace\n"
                ))?;
            }
        }
        Ok(())
    }

    fn conclude(&self, options: &Options, began: Instant) -> anyhow::Result<()> {
        ensure!(
            self.passed > 0 || !self.failed.is_empty(),
            "none of these seeds is of the chosen kind"
        );
        let missed = self.reached.values().filter(|&&count| count == 0).count();
        if options.coverage {
            for (branch, count) in &self.reached {
                output::data(&format!("{count:>9}  {branch}\n"))?;
            }
        }
        for known in known::ALL {
            let cases = self.known.get(known.name).map_or(&[][..], Vec::as_slice);
            let met = match cases.iter().min_by_key(|case| case.seed) {
                Some(first) => format!("met in {} of {} runs, first with {first}", cases.len(), self.passed),
                None if options.coverage => "never met".to_owned(),
                None => continue,
            };
            output::data(&format!("{}{} ({met})\n", known::COUNTER, known.name))?;
        }
        let has_gaps = options.coverage && (missed > 0 || self.known.len() < known::ALL.len());
        // This is the format of `cargo test`, which ops/test adds up.
        output::data(&format!(
            "test result: {}. {} passed; {} failed; 0 ignored; reached {} of {} rare branches and pairs; simulated {} s in {} s\n",
            if self.failed.is_empty() && !has_gaps {
                "ok"
            } else {
                "FAILED"
            },
            self.passed,
            self.failed.len(),
            self.reached.len() - missed,
            rare_branches().count(),
            self.seconds,
            began.elapsed().as_secs(),
        ))?;
        ensure!(
            self.failed.is_empty(),
            "these simulations failed:\n{}",
            self.failed.join("\n")
        );
        ensure!(
            !options.coverage || missed == 0,
            "{missed} of the rare branches and pairs were never reached"
        );
        ensure!(
            !options.coverage || self.known.len() == known::ALL.len(),
            "a known failure was never met; if it is fixed, remove it from tests/simulation/src/known.rs"
        );
        Ok(())
    }
}

#[tokio::main(flavor = "current_thread")]
pub(crate) async fn run(options: &Options) -> anyhow::Result<()> {
    trace::requested_targets().context("RUST_LOG must be a list of TARGET=LEVEL, such as openraft=debug")?;
    let (cases, report, began) = (
        RefCell::new(options.cases()?),
        RefCell::new(Report::default()),
        Instant::now(),
    );
    let next = || {
        cases
            .borrow_mut()
            .next()
            .filter(|_| !options.fail_fast || report.borrow().failed.is_empty())
    };
    let work = async |slot| {
        while let Some(case) = next() {
            let started = Instant::now();
            let mut outcome = process::run(&case, slot).await?;
            if options.twice && outcome.result.is_ok() {
                outcome = outcome.compare(&process::run(&case, slot).await?);
            }
            if let (Some(name), Ok(_), false) = (&case.scenario, &outcome.result, options.trace) {
                // From lines in the format of `cargo test`, ops/test picks the slowest tests.
                output::data(&format!(
                    "test {name} ... ok <{:.3}s>\n",
                    started.elapsed().as_secs_f64()
                ))?;
            }
            report.borrow_mut().add(&case, outcome, options)?;
        }
        anyhow::Ok(())
    };
    let jobs = options.jobs.map_or_else(std::thread::available_parallelism, Ok)?;
    // Two small batches should not always compete for the first core.
    let slots = (std::process::id() as usize..).take(jobs.get());
    tokio::select! {
        biased;
        _ = gabion_protocol::process::stop_requested() => bail!("interrupted after {} had passed", report.borrow().passed),
        result = try_join_all(slots.map(&work)) => result?,
    };
    report.into_inner().conclude(options, began)
}
