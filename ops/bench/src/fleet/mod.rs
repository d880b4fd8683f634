//! `gabion-bench fleet`: three real masters, and up to a thousand simulated chunkservers that speak the real protocol but store no
//! bytes. It shows what the masters can do. It says nothing about disks or networks.
//!
//! | module | what it holds |
//! |---|---|
//! | `options` | the command line |
//! | `masters` | the processes of the masters |
//! | `simulator` | the simulated chunkservers |
//! | `caller`, `writer` | a minimal client, and files that are written without bytes |
//! | `crowd` | thousands of real clients, in child processes |
//! | `saved` | loads a cluster once, and saves it for all scenarios |
//! | `cluster` | the masters and the simulator of one scenario |
//! | `scenarios` | the measurements |
//! | `audit`, `calibration` | the two checks that keep the simulation honest |
//! | `figures` | the results and their goals |

mod audit;
mod calibration;
mod caller;
mod cluster;
pub(crate) mod crowd;
mod figures;
mod masters;
mod options;
mod saved;
mod scenarios;
mod simulator;
mod writer;

use anyhow::Result;
use gabion_protocol::output::note;

use crate::data::Scratch;
use cluster::Cluster;
pub(crate) use figures::table;
use figures::{Figure, Figures};
pub(crate) use options::Fleet;
use options::Scenario;
use saved::Saved;

/// Runs the chosen scenarios, each on its own copy of the saved cluster, and returns their figures.
///
/// # Errors
/// A failed check of the simulation's honesty, among others. A goal that is missed is no error.
pub(crate) async fn run(options: &Fleet) -> Result<Vec<Figure>> {
    options.check()?;
    gabion_protocol::process::raise_file_limit();
    let scratch = Scratch::new(&std::env::current_dir()?)?;
    let (work, mut all) = (scratch.path(), Vec::new());
    let saved_dir = options.saved.clone().unwrap_or_else(|| work.join("saved"));
    for scenario in options.scenarios() {
        let mut figures = Figures::of(scenario);
        let measured = async {
            if scenario == Scenario::Calibration {
                return calibration::run(options, work, &mut figures).await;
            }
            let saved = Saved::open_or_load(options, &saved_dir, work).await?;
            if scenario == Scenario::Allocate {
                // Loading it later would disturb the running cluster.
                saved.on_other_servers(&options.with_few_servers(), work).await?;
            } else if scenario == Scenario::Files {
                saved.with_other_files(&options.with_few_files(), work).await?;
            }
            note(format_args!("running the scenario {scenario}"));
            let mut cluster = Cluster::start(options, &work.join("cluster"), saved.origin()).await?;
            let started = std::time::Instant::now();
            audit::warm_up(&cluster).await?;
            figures.add("seconds of warming up", started.elapsed().as_secs_f64());
            let lateness = figures::watch_timers();
            scenarios::run(scenario, &mut cluster, &saved, &mut figures).await?;
            figures.judge_timers(&lateness.lock());
            // The check can take longer than the scenario.
            note(format_args!(
                "{}comparing the replicas with the masters' rows",
                table(&figures.list)
            ));
            audit::run(&cluster, &mut figures).await?;
            cluster.stop().await
        };
        let result = Box::pin(measured).await;
        all.extend(figures.list);
        if let Err(error) = result {
            // The earlier scenarios may have taken hours.
            if !all.is_empty() {
                note(table(&all));
            }
            return Err(error.context(format!("the scenario {scenario} failed")));
        }
    }
    Ok(all)
}
