//! The servers' settings in tests: long timeouts by default, short ones on request, and the placement seed.

use std::time::Duration;

use gabion_protocol::tls::TlsMode;
use toml::{Table, Value};

use super::{Node, Plan};

/// Failure detection that a busy machine does not trigger by accident. A silent chunkserver is never suspected within a test,
/// so a test that needs this and does not ask for it fails every time. Without suspicion, `repair.urgent` only says how soon a
/// surplus replica may be dropped.
const LONG_CHUNKSERVER_TIMEOUTS: &str = "[timing]\nsuspect = \"5m\"\nlost = \"10m\"\n[repair]\nurgent = \"500ms\"";
/// The longest heartbeat interval that masters accept. A leader keeps its lease through a stall of two seconds, and a dead
/// leader is replaced after four to five.
const LONG_LEADER_TIMEOUTS: &str = "[raft]\nheartbeat = \"500ms\"";
/// Chunkservers send two heartbeats a second, whatever these settings are.
const SHORT_CHUNKSERVER_TIMEOUTS: &str = "[timing]\nsuspect = \"3s\"\nlost = \"4s\"\n[repair]\nurgent = \"500ms\"";
/// How long clients wait for a silent chunkserver.
const LONG_STALL_TIMEOUT: Duration = Duration::from_secs(20);
/// Where the masters suspect a silent chunkserver early, clients give it the same time.
const SHORT_STALL_TIMEOUT: Duration = Duration::from_secs(3);
/// The health of a test cluster must not depend on how full the machine's disk is.
const NO_SPACE_WARNING: &str = "[health]\nfree_percent = 0";

/// The variable that names the TLS mode of test clusters. It is `require` by default.
const TLS_VARIABLE: &str = "GABION_TEST_TLS";

/// `ops/test` sets this variable while it runs several tests on each core.
const CROWDED_VARIABLE: &str = "GABION_TEST_CROWDED";

/// The variable from which a master takes its placement seed.
pub(super) const SEED_VARIABLE: &str = "GABION_PLACEMENT_SEED";
/// The placement seed, unless `GABION_TEST_SEED` names another.
const DEFAULT_SEED: u64 = 1;

/// A kind of failure that a test needs to be detected quickly.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Detect {
    /// A silent chunkserver is suspect after three seconds and lost after four.
    Chunkservers,
    /// A dead leader is replaced within a second, as with the default settings of the product.
    Leader,
    /// A client continues without a silent chunkserver within two seconds, as with the default settings of the product.
    Stalls,
}

impl Plan {
    /// Shortens the timeouts that detect one kind of failure. Call it once for each kind.
    ///
    /// On a busy machine, short timeouts also expire by accident. The test's assertions must therefore hold even if a healthy
    /// chunkserver is suspected, or a healthy leader is replaced.
    ///
    /// # Panics
    /// If the test shares its core with others, because it is on none of the lists in `tests/lists`.
    #[must_use]
    pub fn short_timeouts(mut self, detect: Detect) -> Self {
        assert!(
            std::env::var_os(CROWDED_VARIABLE).is_none(),
            "this test depends on timeouts: write a scenario of the simulation, or add it to tests/lists/real-time.txt"
        );
        self.detects.push(detect);
        self
    }

    /// Sets the TLS mode that the cluster begins with, whatever `GABION_TEST_TLS` says.
    #[must_use]
    pub fn tls(self, mode: TlsMode) -> Self {
        self.master_tables(&format!("cluster.tls = \"{mode}\""))
    }

    /// Turns TLS off, for a test whose proxies read or alter frames.
    #[must_use]
    pub fn plain(self) -> Self {
        self.tls(TlsMode::Off)
    }

    /// Gives client keys no access until they get a grant, as the product does. Other test clusters let every key do everything.
    #[must_use]
    pub fn closed(mut self) -> Self {
        self.is_closed = true;
        self
    }

    /// Returns the variable that opens a new cluster to all client keys. It is not in the configuration file, which the programs of
    /// older releases must be able to read too.
    pub(super) fn open_access(&self) -> Option<(&'static str, &'static str)> {
        (!self.is_closed && self.programs.is_none()).then_some(("GABION_MASTER_CLUSTER__DEFAULT_ACCESS", "full"))
    }

    /// Makes tokens expire after two seconds, so that garbage leaves the disks while the test waits.
    #[must_use]
    pub fn short_tokens(self) -> Self {
        self.master_tables("[timing]\ntoken = \"2s\"")
    }

    /// Adds tables to every master's configuration. Each key replaces the harness's default for that key, and any value from an
    /// earlier call.
    ///
    /// # Panics
    /// If the text is not TOML.
    #[must_use]
    pub fn master_tables(mut self, toml: &str) -> Self {
        merge(&mut self.master_tables, parse(toml));
        self
    }

    /// Returns the setting that shrinks a server's reserve file. The default ones take over 1 GiB for each cluster. A server on a
    /// disk of the test's choice keeps the reserve that the test or the product chooses.
    pub(super) fn small_reserve(&self, node: &Node) -> &'static str {
        let has_own_disk = self.dirs.contains_key(&node.name) || self.second_dirs.contains_key(&node.name);
        let is_set = !node.is_master() && self.chunkserver_lines.contains("reserve");
        if has_own_disk || is_set || self.programs.is_some() {
            return "";
        }
        "reserve = \"32MiB\"\n"
    }

    /// Returns the stall timeout of clients, or `None` for the product's default.
    pub(super) fn stall_timeout(&self) -> Option<Duration> {
        if self.detects.contains(&Detect::Stalls) {
            None
        } else if self.detects.contains(&Detect::Chunkservers) {
            Some(SHORT_STALL_TIMEOUT)
        } else {
            Some(LONG_STALL_TIMEOUT)
        }
    }

    /// Returns the tables of a master's configuration file: the timeouts, overridden by the test's own settings.
    pub(super) fn merged_master_tables(&self) -> String {
        let mut tables = parse(if self.detects.contains(&Detect::Chunkservers) {
            SHORT_CHUNKSERVER_TIMEOUTS
        } else {
            LONG_CHUNKSERVER_TIMEOUTS
        });
        // The first release rejects the following keys, so programs of another build keep their own defaults.
        if !self.detects.contains(&Detect::Leader) && self.programs.is_none() {
            merge(&mut tables, parse(LONG_LEADER_TIMEOUTS));
        }
        if self.programs.is_none() {
            merge(&mut tables, parse(NO_SPACE_WARNING));
            merge(&mut tables, parse(&format!("cluster.tls = \"{}\"", default_tls())));
        }
        merge(&mut tables, self.master_tables.clone());
        tables.to_string()
    }
}

/// Returns the seed of this test run, which determines placement and random faults.
///
/// # Panics
/// If `GABION_TEST_SEED` is not a number.
#[must_use]
pub fn seed() -> u64 {
    match std::env::var("GABION_TEST_SEED") {
        Ok(text) if !text.is_empty() => text.parse().expect("GABION_TEST_SEED is a number"),
        _ => DEFAULT_SEED,
    }
}

fn default_tls() -> TlsMode {
    match std::env::var(TLS_VARIABLE) {
        Ok(text) if !text.is_empty() => text.parse().expect("GABION_TEST_TLS is a TLS mode"),
        _ => TlsMode::Require,
    }
}

fn parse(toml: &str) -> Table {
    toml.parse().unwrap_or_else(|error| panic!("{toml}: {error}"))
}

/// Copies every key of `overrides` into `base`. Tables that exist in both are merged.
fn merge(base: &mut Table, overrides: Table) {
    for (key, value) in overrides {
        match (base.get_mut(&key), value) {
            (Some(Value::Table(old)), Value::Table(new)) => merge(old, new),
            (_, value) => {
                base.insert(key, value);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_of_a_test_replace_the_defaults_key_by_key() {
        let plan = Plan::default()
            .tls(TlsMode::Prefer)
            .master_tables("[timing]\nlost = \"8s\"\ntoken = \"1s\"")
            .short_timeouts(Detect::Chunkservers)
            .master_tables("[timing]\ntoken = \"2s\"");
        let expected = "timing = { suspect = \"3s\", lost = \"8s\", token = \"2s\" }\n\
                        repair.urgent = \"500ms\"\nraft.heartbeat = \"500ms\"\nhealth.free_percent = 0\n\
                        cluster.tls = \"prefer\"";
        assert_eq!(parse(&plan.merged_master_tables()), parse(expected));
    }
}
