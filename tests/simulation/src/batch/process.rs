//! Runs one case in a new process, so that it inherits no static value, thread or open file from another.

use std::fs::{self, File};
use std::process::Stdio;
use std::time::Duration;

use anyhow::Context as _;
use tokio::process::Command;

use crate::case::{COUNTS_FILE, Case, ORDER_VARIABLE, Order};
use crate::trace::Counts;

/// The real time after which a process is taken to spin, or to wait for something that is not simulated. Faults of a chosen
/// length add twice their time to it.
const DEADLINE: Duration = Duration::from_secs(600);
/// The other variables could change a run, because the servers read settings from them.
const INHERITED: [&str; 4] = ["RUST_LOG", "RUST_BACKTRACE", "GABION_PLANTED", "LD_LIBRARY_PATH"];

pub(super) struct Outcome {
    pub(super) trace: String,
    pub(super) result: Result<Counts, String>,
}

impl Outcome {
    /// Turns this outcome into a failure if the `second` run has failed, or had another trace.
    pub(super) fn compare(mut self, second: &Self) -> Self {
        if self.trace != second.trace {
            let pairs = self.trace.split_inclusive('\n').zip(second.trace.split_inclusive('\n'));
            let common: usize = pairs.take_while(|(a, b)| a == b).map(|(line, _)| line.len()).sum();
            let [a, b] = [&self, second].map(|run| run.trace[common..].lines().next().unwrap_or("(the end)"));
            self.result = Err(format!("two runs of this seed continue differently:\n{a}\n{b}"));
            self.trace.truncate(common);
        }
        if let Err(reason) = &second.result {
            let difference = self
                .result
                .err()
                .map(|difference| difference + "\n")
                .unwrap_or_default();
            self.result = Err(format!("{difference}the second run has failed: {reason}"));
        }
        self
    }
}

pub(super) async fn run(case: &Case, slot: usize) -> anyhow::Result<Outcome> {
    let root = gabion_simulated_kernel::scratch_directory().context("cannot create a directory for the hosts")?;
    let order = Order {
        case: case.clone(),
        slot,
    };
    let trace = root.path().join("trace");
    // This path stays valid if the program is built again during a long batch.
    let child = Command::new("/proc/self/exe")
        .current_dir(&root)
        .env_clear()
        .envs(
            INHERITED
                .iter()
                .filter_map(|name| Some((name, std::env::var_os(name)?))),
        )
        .env(ORDER_VARIABLE, serde_json::to_string(&order)?)
        .stdout(File::create(&trace)?)
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .context("cannot start a simulation")?;
    let deadline = DEADLINE + Duration::from_secs(2 * case.fault_seconds.unwrap_or(0));
    let result = match tokio::time::timeout(deadline, child.wait_with_output())
        .await
        .ok()
        .transpose()?
    {
        Some(ended) if ended.status.success() => Ok(serde_json::from_slice(&fs::read(root.path().join(COUNTS_FILE))?)?),
        Some(ended) if ended.stderr.is_empty() => Err(format!("the process ended with {}", ended.status)),
        Some(ended) => Err(String::from_utf8_lossy(&ended.stderr).trim_end().to_owned()),
        None => Err(format!("the process was still running after {deadline:?} of real time")),
    };
    Ok(Outcome {
        trace: fs::read_to_string(trace)?,
        result,
    })
}
