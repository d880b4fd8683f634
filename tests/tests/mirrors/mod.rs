//! Mirrors between two clusters. The model in `master/state/tests` covers the kinds of changes; these suites run the real processes.

#![allow(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

mod adoption;
mod drill;
mod failover;
mod kills;
mod problems;
mod restores;
mod speed;
mod trees;

use std::collections::BTreeMap;
use std::path::PathBuf;

use gabion_tests::command::{Outcome, Tool};
use gabion_tests::ledger::Found;
use gabion_tests::load::survey;
use gabion_tests::{Cluster, Plan};
use serde_json::Value;

/// A cluster with the directory `/projects`, a key that may manage nothing else, and the key `peer` that may only read it.
struct Site {
    cluster: Cluster,
    key: PathBuf,
    /// The addresses at which the other site reaches the masters.
    masters: String,
}

/// Returns the plan of a cluster whose masters are not killed.
fn small() -> Plan {
    Cluster::plan().masters(1).chunkservers(3)
}

impl Site {
    fn new(cluster: Cluster) -> Self {
        for command in [
            "mkdir /projects",
            "admin key grant mirror /projects --manage --apply",
            "admin key grant peer /projects --read --apply",
        ] {
            cluster.operator().args(command.split(' ')).run().ok();
        }
        let (key, masters) = (
            cluster.issue("client", "mirror", "mirror.key"),
            cluster.access().masters.join(","),
        );
        Self { cluster, key, masters }
    }

    /// Returns a source and its target.
    fn pair(source: Cluster, target: Cluster) -> (Self, Self) {
        let (source, target) = (Self::new(source), Self::new(target));
        target.mirror(&source, "create projects /projects /projects").run().ok();
        (source, target)
    }

    fn gabion(&self, arguments: &str) -> Tool {
        self.cluster
            .gabion()
            .env("GABION_KEY_FILE", &self.key)
            .args(arguments.split(' '))
    }

    #[track_caller]
    fn operate(&self, arguments: &str) -> Outcome {
        self.cluster.operator().args(arguments.split(' ')).run().ok()
    }

    /// Returns the files below `top`, by their paths from there.
    fn files(&self, top: &str) -> BTreeMap<String, Found> {
        let all = survey(&self.cluster, top).into_iter();
        all.map(|(path, found)| (path[top.len()..].to_owned(), found)).collect()
    }

    fn mirror(&self, peer: &Self, arguments: &str) -> Tool {
        let tool = self.gabion(&format!("mirror {arguments}"));
        tool.env("GABION_PEER_MASTERS", &peer.masters)
            .env("GABION_PEER_KEY_FILE", &peer.key)
    }

    /// Does what [`Self::mirror`] does, with a key that may only read at `peer`.
    fn mirror_reading(&self, peer: &Self, arguments: &str) -> Tool {
        let key = peer.cluster.path().join("peer.key");
        let key = if key.exists() {
            key
        } else {
            peer.cluster.issue("client", "peer", "peer.key")
        };
        self.mirror(peer, arguments).env("GABION_PEER_KEY_FILE", key)
    }

    /// Brings this target up to date, and returns the bytes that it has received.
    #[track_caller]
    fn update(&self, source: &Self) -> u64 {
        self.mirror(source, "run projects --once -o json").run().ok().json()["bytes"]
            .as_u64()
            .unwrap()
    }

    fn status(&self) -> Value {
        self.gabion("mirror status projects -o json").run().ok().json()["mirrors"][0].take()
    }

    #[track_caller]
    fn put(&self, name: &str, bytes: &[u8]) {
        self.cluster.assert_stored(
            self.gabion(&format!("upload --parents --force - /projects/{name}"))
                .run_with(bytes),
        );
    }

    #[track_caller]
    fn read(&self, name: &str) -> Vec<u8> {
        self.gabion(&format!("cat /projects/{name}")).run().ok().stdout
    }
}
