//! The releases, their programs, and the clusters that they left behind. Such a cluster is packed with its keys and all
//! its data.
//!
//! Masters look for each other at the addresses in their log, even after a move. So a test must hold that address while such a
//! cluster runs, which keeps other tests and other runs away from it.

use std::io::ErrorKind;
use std::net::TcpListener;
use std::path::{Path, PathBuf};

use gabion_protocol::hello::LEVEL_MAX;
use serde_json::Value;
use tempfile::TempDir;

use crate::command::Tool;
use crate::skip::skip;
use crate::{Cluster, DEADLINE, seconds, until};

/// A release whose stored data must open.
#[derive(Debug, Clone, Copy)]
pub struct Release {
    /// The abbreviated commit, which also names the directory of its data.
    pub name: &'static str,
    /// The highest feature level that it knows.
    pub level: u32,
}

/// The first release.
pub const E3B02CA: Release = Release {
    name: "e3b02ca",
    level: 1,
};
/// The second release, which added the mount and the S3 gateway.
pub const FBA1805: Release = Release {
    name: "fba1805",
    level: 2,
};
/// Release 0.2.0, which added grants, TLS, backups, erasure coding and the settings of buckets.
pub const AFCDB17: Release = Release {
    name: "afcdb17",
    level: 3,
};
/// Release 0.3.0, which added versions, snapshot schedules, mirrors and leases.
pub const V0_3_0: Release = Release {
    name: "887636e",
    level: 4,
};
/// Release 0.4.0, which added ACLs, storage policies, takeovers and the web console.
pub const V0_4_0: Release = Release {
    name: "bdd8c749",
    level: 5,
};

/// The environment variable that names the directory into which `ops/lib/released.sh` builds the previous release.
const PROGRAMS: &str = "GABION_TEST_RELEASED";

/// Returns the directory of the previous release's programs. If there is none, it reports the calling test as skipped.
#[must_use]
pub fn previous_programs() -> Option<PathBuf> {
    let dir = std::env::var_os(PROGRAMS).map(|all| Path::new(&all).join(V0_4_0.name));
    let dir = dir.filter(|dir| dir.is_dir());
    if dir.is_none() {
        let why = format!(
            "{PROGRAMS} has no programs of {}; ops/test upgrade builds them",
            V0_4_0.name
        );
        skip(std::thread::current().name().unwrap_or("upgrade"), &why);
    }
    dir
}

impl Release {
    /// Returns the directory of the data that the release wrote, relative to the package, where Cargo runs tests.
    #[must_use]
    pub fn data(self) -> PathBuf {
        Path::new("tests/releases/stored_data").join(self.name)
    }

    /// Returns the [catalogue](crate::catalogue) of the release's data, as its own programs reported it.
    ///
    /// # Panics
    /// If it cannot be read.
    #[must_use]
    pub fn contents(self) -> Value {
        let text = std::fs::read_to_string(self.data().join("contents.json")).expect("the release has a catalogue");
        serde_json::from_str(&text).expect("a catalogue is JSON")
    }

    /// Unpacks one of the release's archives, and prepares a cluster of the servers in it. Call [`hold_host`] first.
    ///
    /// # Panics
    /// If it cannot be unpacked.
    #[must_use]
    pub fn unpack(self, archive: &str) -> Cluster {
        self.unpack_at(archive, HOST)
    }

    /// As [`Self::unpack`], for the cluster that has the other ends of the release's mirrors.
    ///
    /// # Panics
    /// If it cannot be unpacked.
    #[must_use]
    pub fn unpack_peer(self) -> Cluster {
        self.unpack_at("peer.tar.gz", PEER_HOST)
    }

    fn unpack_at(self, archive: &str, host: &str) -> Cluster {
        let dir = unpack(&self.data().join(archive));
        let count = |kind: char| {
            let exists = |number: &u64| dir.path().join(format!("{kind}{number}")).is_dir();
            (1..).take_while(exists).last().expect("the archive has such servers")
        };
        let plan = Cluster::plan().masters(count('m')).chunkservers(count('c'));
        plan.host(host).left_in(dir).prepare()
    }
}

/// Raises the feature level of a cluster whose servers all run the programs under test.
///
/// # Panics
/// If the cluster keeps refusing.
#[track_caller]
pub fn finish_upgrade(cluster: &Cluster) {
    until("the upgrade is finished", DEADLINE, || {
        let finish = cluster.operator().args(["admin", "upgrade", "finish", "--apply"]).run();
        // A new leader refuses until it has heard from every server.
        let is_too_early = finish.unlike(4, &["CONFLICT"]).is_none();
        (!is_too_early).then(|| finish.ok())
    });
    until("the leader has the newest feature level", DEADLINE, || {
        (cluster.status().level == LEVEL_MAX).then_some(())
    });
}

/// The address of all of them. No other cluster of the tests gets it.
pub const HOST: &str = "127.32.0.1";
/// The address of their peers. [`hold_host`] reserves it too.
pub const PEER_HOST: &str = "127.32.0.2";
/// Of no server: who listens on it has the address.
const HELD_BY_PORT: u16 = 6999;

/// Left out: room that is kept on a full disk, and made anew at each start, and RocksDB's diaries.
const LEFT_OUT: [&str; 3] = ["reserve", "LOG", "LOG.old.*"];

/// The right to use [`HOST`], until it is dropped.
#[derive(Debug)]
pub struct Held(#[expect(dead_code, reason = "it is held, not used")] TcpListener);

/// Waits until nobody uses [`HOST`], and takes it.
///
/// # Panics
/// After half an hour, which lets several runs of the tests take turns on a loaded machine.
#[must_use]
#[track_caller]
pub fn hold_host() -> Held {
    until(
        "nobody has the address of released clusters",
        seconds(1800),
        || match TcpListener::bind((HOST, HELD_BY_PORT)) {
            Ok(listener) => Some(Held(listener)),
            Err(error) if error.kind() == ErrorKind::AddrInUse => None,
            Err(error) => panic!("{HOST} cannot be used: {error}"),
        },
    )
}

fn tar() -> Tool {
    Tool::new(Path::new("tar"))
}

/// Packs the keys and the servers' directories of a stopped cluster, which are named, into `archive`.
///
/// # Panics
/// If `cp` or `tar` fails: both must be those of GNU, which know of holes.
pub fn pack(cluster: &Path, names: &[String], archive: &Path) {
    let copy = tempfile::tempdir_in(cluster).expect("a directory can be made");
    // Logs of chunkservers are long files of zeros to begin with.
    let copying = Tool::new(Path::new("cp")).args(["-a", "--sparse=always"]);
    copying
        .args(names.iter().map(|name| cluster.join(name)))
        .arg(copy.path())
        .run()
        .ok();
    let left_out = LEFT_OUT.iter().map(|name| format!("--exclude={name}"));
    let alike = ["--sparse", "--sort=name", "--owner=0", "--group=0", "--numeric-owner"];
    let packing = tar()
        .args(alike)
        .args(left_out)
        .arg("-czf")
        .arg(archive)
        .arg("-C")
        .arg(copy.path());
    packing.args(names).run().ok();
}

/// Unpacks what [`pack`] packed, for [`crate::Plan::left_in`].
///
/// # Panics
/// If `tar` fails.
#[must_use]
pub fn unpack(archive: &Path) -> TempDir {
    let dir = tempfile::Builder::new().prefix("gabion-test-").tempdir();
    let dir = dir.expect("a temporary directory can be made");
    // Key files that others may read are refused.
    tar()
        .args(["--no-same-owner", "-pxzf"])
        .arg(archive)
        .arg("-C")
        .arg(dir.path())
        .run()
        .ok();
    dir
}
