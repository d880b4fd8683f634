//! The processes of a cluster on this machine, and the script that makes such clusters and starts their nodes.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use rustix::process::{Pid, Signal, kill_process};

use crate::machine;

/// The script of a checkout.
pub(crate) const DEFAULT_SCRIPT: &str = "ops/cluster";
/// The program behind that script, which is installed with this one.
const GABION_LOCAL: &str = "gabion-local";

/// Returns `script`, unless it is that of a checkout and there is none. Then it returns `gabion-local`: the one beside
/// the program `own`, or else the one on `PATH`.
pub(crate) fn find_script(script: PathBuf, own: &Path) -> PathBuf {
    if script != Path::new(DEFAULT_SCRIPT) || script.is_file() {
        return script;
    }
    let beside = own.with_file_name(GABION_LOCAL);
    if beside.is_file() { beside } else { GABION_LOCAL.into() }
}

/// The nodes of the cluster in a directory.
#[derive(Debug, Clone)]
pub(crate) struct Nodes {
    pub(crate) dir: PathBuf,
    pub(crate) script: PathBuf,
}

impl Nodes {
    pub(crate) fn new(dir: &Path, script: &Path) -> Self {
        Self {
            dir: dir.to_owned(),
            script: script.to_owned(),
        }
    }

    /// Returns whether the script is `gabion-local` itself, which cannot cut nodes off.
    pub(crate) fn is_gabion_local(&self) -> bool {
        self.script.ends_with(GABION_LOCAL)
    }

    /// Returns the command that runs the script with `words` for this cluster.
    pub(crate) fn command(&self, words: &[&str]) -> Command {
        let mut command = Command::new(&self.script);
        command.args(words).arg("--dir").arg(&self.dir);
        // A node that a measurement kills must stay down, as it does with ops/cluster.
        command.args(self.is_gabion_local().then_some("--no-restart"));
        command
    }

    /// Runs the command `word` of the script for `node`, and blocks until it has ended. Fails if the script does.
    pub(crate) fn run(&self, word: &str, node: &str) -> Result<()> {
        let (status, script) = (self.command(&[word, node]).status(), self.script.display());
        let status = status.with_context(|| format!("cannot run {script}"))?;
        ensure!(status.success(), "{script} {word} {node} failed");
        Ok(())
    }

    /// Starts `node`, which was killed, on another thread at once, and returns the handle of its result.
    pub(crate) fn start(&self, node: &str) -> tokio::task::JoinHandle<Result<()>> {
        let (nodes, node) = (self.clone(), node.to_owned());
        // The script's kill waits for the end of the process. One that is still dying would count as started.
        tokio::task::spawn_blocking(move || nodes.run("kill", &node).and_then(|()| nodes.run("start", &node)))
    }

    /// Returns the process id of `node`. Fails if it does not run.
    pub(crate) fn pid(&self, node: &str) -> Result<Pid> {
        Pid::from_raw(machine::node_pid(&self.dir, node)?.try_into()?)
            .context("the node's pid file contains the invalid process ID 0")
    }

    /// Sends `node` SIGKILL. Fails if it does not run.
    pub(crate) fn kill(&self, node: &str) -> Result<()> {
        kill_process(self.pid(node)?, Signal::KILL).with_context(|| format!("cannot kill {node}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::Scratch;

    #[test]
    fn without_a_checkout_gabion_local_is_found() {
        // Tests run in the crate's directory, which has no ops/cluster.
        let installed = Scratch::new(&std::env::temp_dir()).unwrap();
        let find = |script: &str| find_script(script.into(), &installed.path().join("gabion-bench"));
        assert_eq!(find(DEFAULT_SCRIPT), Path::new(GABION_LOCAL));
        let beside = installed.path().join(GABION_LOCAL);
        std::fs::write(&beside, "").unwrap();
        assert_eq!(find(DEFAULT_SCRIPT), beside);
        assert_eq!(find("my/cluster"), Path::new("my/cluster"));
    }

    #[test]
    fn gabion_local_leaves_killed_nodes_down() {
        let up = |script| Nodes::new(Path::new("d"), Path::new(script)).command(&["up"]);
        assert!(
            up("/usr/bin/gabion-local")
                .get_args()
                .eq(["up", "--dir", "d", "--no-restart"])
        );
        assert!(up(DEFAULT_SCRIPT).get_args().eq(["up", "--dir", "d"]));
    }
}
