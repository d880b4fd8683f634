//! The system under stress: real processes, real disks, real faults.
//!
//! This library is the harness; the suites are in `tests/`. A suite says what was promised, breaks something on
//! purpose, and checks from outside that the promise held. Nothing here looks inside a server: it starts the binaries,
//! talks their protocol, sends signals, cuts networks and fills disks.
//!
//! | module | what it is for |
//! |---|---|
//! | [`cluster`] | starts a whole cluster in a temporary directory, and stops it whatever happens |
//! | [`process`], [`command`] | one server process; one run of a command-line tool |
//! | [`mount`] | a mounted directory, and programs that work in it |
//! | [`s3`] | an S3 gateway, and requests to it |
//! | [`load`], [`ledger`] | work that goes on during a fault, and the account of it kept outside the cluster |
//! | [`network`], [`disk`], [`damage`], [`proxy`] | faults: cut networks, full disks, flipped bits, lost replies, long ways |
//! | [`codec`] | frames, for the proxies and the fuzzer |
//! | [`syscalls`], [`clock`] | faults: system calls that fail, wall clocks that are wrong |
//! | [`sample`], [`catalogue`], [`released`] | one of everything, a list of all there is, clusters that a release left behind |
//! | [`content`], [`files`], [`wait`], [`skip`] | known bytes, waiting for events, tests that cannot run here |
//!
//! Rules of the suites:
//! * waiting is always for an event with a deadline, never a sleep that hopes;
//! * [`DEADLINE`] only guards against hangs: assert counts and order, never how long something took;
//! * failure detection is slow, unless it is the subject of the test: [`Plan::short_timeouts`];
//! * the status is cached, so read it through [`Cluster::settled`] or [`Cluster::fresh_status`];
//! * arrange the placement that a test needs with [`Cluster::placing_on`]; `GABION_TEST_SEED` changes the placement seed;
//! * a run in which the planned fault did not fire, or nothing succeeded meanwhile, fails: it proved nothing;
//! * sizes are small unless `GABION_TEST_LONG=1`;
//! * clusters require TLS, unless `GABION_TEST_TLS` is `prefer` or `off`;
//! * `GABION_TEST_TIMES=1` shows what a test waits for;
//! * what cannot run here (no root, no namespaces) says `skipped: …` on stderr, which fails CI.

pub mod binaries;
pub mod catalogue;
pub mod clock;
pub mod cluster;
pub mod codec;
pub mod command;
pub mod content;
pub mod damage;
pub mod disk;
pub mod files;
mod json;
pub mod ledger;
pub mod load;
mod loopback;
pub mod mount;
pub mod network;
pub mod process;
pub mod proxy;
pub mod released;
pub mod s3;
pub mod sample;
pub mod skip;
pub mod syscalls;
pub mod wait;

pub use cluster::{Cluster, Detect, Plan};
pub use wait::{DEADLINE, seconds, until, until_more};

/// Whether the full sizes were asked for.
#[must_use]
pub fn long() -> bool {
    std::env::var_os("GABION_TEST_LONG").is_some_and(|value| value != "0" && !value.is_empty())
}

/// `small`, or `full` when the full sizes were asked for.
pub fn scaled<T>(small: T, full: T) -> T {
    if long() { full } else { small }
}

/// Bytes of a KiB.
pub const KIB: u64 = 1 << 10;
/// Bytes of a MiB.
pub const MIB: u64 = 1 << 20;
/// Bytes of a GiB.
pub const GIB: u64 = 1 << 30;

/// Returns a loopback address on which all ports are free, for servers that a test starts by itself.
#[must_use]
pub fn own_host() -> String {
    loopback::own_loopback()
}
