//! Runs the commands of a procedure as the manual prints them, with the paths and addresses of a test cluster.

use std::collections::BTreeMap;

use gabion_tests::command::{Outcome, Tool};
use gabion_tests::{Cluster, DEADLINE, until};

use super::{backups, kill_masters};

/// The commands of a procedure, by the number of their step.
pub(super) struct Procedure {
    steps: BTreeMap<u32, Vec<String>>,
    /// The master on whose machine the commands run.
    master: String,
}

impl Procedure {
    /// Reads the section `heading` of `page`.
    pub(super) fn read(page: &str, heading: &str, master: &str) -> Self {
        let text = std::fs::read_to_string(format!("../docs/{page}")).unwrap();
        let (_, section) = text.split_once(&format!("\n## {heading}\n")).unwrap();
        let (mut steps, mut step) = (BTreeMap::<u32, Vec<String>>::new(), 0);
        for line in section.split("\n## ").next().unwrap().lines() {
            if let Some(Ok(number)) = line.split_once(". ").map(|(number, _)| number.parse()) {
                step = number;
            } else if let Some(command) = line.strip_prefix("       ") {
                steps.entry(step).or_default().push(command.to_owned());
            }
        }
        assert!(!steps.is_empty(), "{heading} has no commands");
        let master = master.to_owned();
        Self { steps, master }
    }

    /// Runs the commands of `step`. All but the last must succeed; its outcome is returned, unless the harness plays its part.
    pub(super) fn step(&mut self, cluster: &mut Cluster, step: u32) -> Option<Outcome> {
        let mut last: Option<Outcome> = None;
        for command in self.steps.remove(&step).unwrap() {
            last.take().map(Outcome::ok);
            last = self.command(cluster, &command);
        }
        last
    }

    /// Runs the steps that are left, which must all succeed.
    pub(super) fn run(mut self, cluster: &mut Cluster) {
        while let Some(step) = self.steps.keys().next().copied() {
            self.step(cluster, step).map(Outcome::ok);
        }
    }

    fn command(&self, cluster: &mut Cluster, command: &str) -> Option<Outcome> {
        eprintln!("$ {command}");
        let words: Vec<&str> = command.trim_start_matches("sudo -u gabion ").split(' ').collect();
        let tool = match words[..] {
            ["systemctl", "stop", "gabion-master"] => {
                kill_masters(cluster);
                return None;
            }
            ["systemctl", "start", "gabion-master"] => {
                cluster.start(&self.master);
                return None;
            }
            // Tests run everything as one user.
            ["install" | "chown", ..] => return None,
            ["gabion", "admin", "raft", "add", id, ..] => {
                let joining = cluster.prepare_joining_master();
                assert_eq!(joining, format!("m{id}"));
                cluster.start(&joining);
                cluster.operator()
            }
            ["gabion", "admin", "salvage", "--to", to, ..] => {
                until("no upload from before the restore is open", DEADLINE, || {
                    let planned = cluster.operator().args(["admin", "salvage", "--to", to]).run();
                    planned.unlike(4, &["still consider the upload to be in progress"])
                });
                cluster.operator()
            }
            ["gabion", ..] => cluster.operator(),
            ["gabion-verify", ..] => cluster.verify(),
            _ => Tool::new(&cluster.program(words[0])),
        };
        Some(
            tool.args(words[1..].iter().map(|word| self.localise(cluster, word)))
                .run(),
        )
    }

    fn localise(&self, cluster: &Cluster, word: &str) -> String {
        let own = cluster.node(&self.master);
        match (word, word.split_once(".example.net:")) {
            ("/etc/gabion/master.toml", _) => own.config.display().to_string(),
            ("/var/lib/gabion-master", _) => own.dir.display().to_string(),
            ("/var/backups/gabion", _) => backups(cluster).display().to_string(),
            (_, Some((name, "7101"))) => cluster.node(name).raft_address.clone().unwrap(),
            (_, Some((name, _))) => cluster.node(name).address.clone(),
            _ => word.to_owned(),
        }
    }
}
