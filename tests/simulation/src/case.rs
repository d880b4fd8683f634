//! One simulation, which has a process to itself.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::fmt;
use std::panic::PanicHookInfo;
use std::time::Duration;

use gabion_protocol::{output, process};
use gabion_simulated_kernel as kernel;
use rustix::process::{Signal, set_parent_process_death_signal};
use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};

use crate::cluster::{self, Shape};
use crate::run::{self, Phase};
use crate::{data, faults, masters, metadata, operators, scenarios, trace, tree};

/// The variable in which a process receives its [`Order`].
pub(crate) const ORDER_VARIABLE: &str = "GABION_SIMULATION_ORDER";
/// The file in which a process that has passed leaves its counts.
pub(crate) const COUNTS_FILE: &str = "counts.json";
/// The counter of virtual time.
pub(crate) const SECONDS: &str = "simulated seconds";

/// For how long a seed may inject faults. Short seeds try more combinations, and long ones outlast more timeouts.
const FAULT_SECONDS: [u64; 6] = [4, 4, 6, 8, 8, 20];
const HEALED: Duration = Duration::from_secs(1);
/// The virtual time after which a case fails for lack of progress. Faults of a chosen length add to it.
const LIMIT: Duration = Duration::from_secs(600);

/// All that determines a simulation.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Case {
    pub(crate) seed: u64,
    /// Without a scenario, the seed also chooses the cluster, the operations and the faults.
    pub(crate) scenario: Option<String>,
    /// Whether the cluster begins at the previous feature level.
    pub(crate) upgrades: bool,
    /// For how long faults are injected, unless the seed chooses that.
    pub(crate) fault_seconds: Option<u64>,
}

/// What a seed runs if it has no scenario.
#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Kind {
    /// The odd seeds, which run all features on one shared tree
    Tree,
    /// The even seeds, which run concurrent workloads for data and metadata
    Parts,
}

impl Kind {
    pub(crate) fn of(seed: u64) -> Self {
        if seed.is_multiple_of(2) {
            Self::Parts
        } else {
            Self::Tree
        }
    }
}

/// Shows the options that select the case.
impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(scenario) = &self.scenario {
            write!(f, "--scenario {scenario} ")?;
        }
        if self.upgrades {
            f.write_str("--upgrade ")?;
        }
        if let Some(seconds) = self.fault_seconds {
            write!(f, "--fault-seconds {seconds} ")?;
        }
        write!(f, "--seed {}", self.seed)
    }
}

/// A case, and where to run it.
#[derive(Serialize, Deserialize)]
pub(crate) struct Order {
    pub(crate) case: Case,
    pub(crate) slot: usize,
}

impl Order {
    pub(crate) fn from_environment() -> Option<Self> {
        Some(serde_json::from_str(&std::env::var(ORDER_VARIABLE).ok()?).expect("the order is valid"))
    }

    pub(crate) fn simulate(self) -> ! {
        // Only the batch enforces a deadline in real time, so a case that spins must not outlive it.
        let _ = set_parent_process_death_signal(Some(Signal::KILL));
        // The files of crashed hosts stay open.
        process::raise_file_limit();
        kernel::boot(self.case.seed, "director", self.slot, || {
            cluster::exit("the process aborted")
        });
        std::panic::set_hook(Box::new(fail));
        fastrand::seed(self.case.seed);
        trace::begin();
        let runtime = cluster::runtime();
        cluster::prepare(runtime.handle().clone());
        let main = match &self.case.scenario {
            Some(name) => (scenarios::all()
                .find(|scenario| scenario.name == name)
                .expect("the scenario exists")
                .run)(),
            None => match Kind::of(self.case.seed) {
                Kind::Tree => Box::pin(explore_tree(self.case.clone())) as run::Check,
                Kind::Parts => Box::pin(explore_parts(self.case.clone())),
            },
        };
        let limit = LIMIT + Duration::from_secs(self.case.fault_seconds.unwrap_or(0));
        let result = runtime.block_on(async { timeout(limit, main).await });
        assert!(
            result.is_ok(),
            "the run is still in the phase {:?} after {limit:?}",
            run::phase()
        );

        let kernel::Summary { threads, turns, digest } = kernel::summary();
        tracing::info!(threads, turns, digest, "passed");
        let mut counts = trace::counts();
        counts.insert(SECONDS.to_owned(), kernel::now().as_secs());
        let counts = serde_json::to_vec(&counts).expect("counts can be encoded");
        kernel::outside(|| std::fs::write(COUNTS_FILE, counts)).expect("the counts can be written");
        kernel::halt(0)
    }
}

fn choose_shape(case: &Case) -> Shape {
    let mut shape = Shape::random();
    if case.upgrades {
        operators::upgrade::prepare(&mut shape);
    }
    shape
}

async fn inject_faults(case: &Case) {
    run::enter(Phase::Faults);
    let seconds = case.fault_seconds.unwrap_or_else(|| faults::choose(&FAULT_SECONDS));
    faults::run(Duration::from_secs(seconds)).await;
    run::enter(Phase::Healed);
    sleep(HEALED).await;
    run::enter(Phase::Checks);
}

/// Runs a random set of features on the shared tree, first under random faults and then on the recovered cluster.
async fn explore_tree(case: Case) {
    faults::disks::choose_sync_time();
    // Write-back, compaction and erasure coding do not work on small disks.
    cluster::form(Shape {
        disk_mib: Shape::default().disk_mib,
        ..choose_shape(&case)
    })
    .await;
    let audit = data::replicas::audit();
    let percent = faults::choose(&[25, 40, 60]);
    let mut tree = tree::Workload::start(|_| fastrand::u8(..100) < percent).await;
    let (operators, masters) = (operators::start().await, masters::start().await);
    tree.run_during(inject_faults(&case)).await;
    operators.await;
    data::replicas::await_redundancy().await;
    masters.await;
    audit.abort();
    tree.finish().await;
}

/// Runs the workloads for data and metadata on a random cluster under random faults.
async fn explore_parts(case: Case) {
    faults::disks::choose_sync_time();
    cluster::form(choose_shape(&case)).await;
    // The checks run in this order, and each expects that the earlier workloads have ended.
    let checks = [
        operators::start().await,
        metadata::start().await,
        data::start().await,
        masters::start().await,
    ];
    inject_faults(&case).await;
    for check in checks {
        check.await;
    }
    faults::disks::elect_with_very_slow_syncs().await;
}

/// Fails the case, whether the product or a check has panicked.
fn fail(panic: &PanicHookInfo<'_>) {
    kernel::outside(|| {
        output::note(format!(
            "thread {} {panic}",
            std::thread::current().name().unwrap_or("of RocksDB")
        ));
        let backtrace = Backtrace::capture();
        if backtrace.status() == BacktraceStatus::Captured {
            output::note(backtrace);
        }
    });
    kernel::halt(1)
}
