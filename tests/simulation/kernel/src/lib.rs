//! A deterministic stand-in for Linux, on which unchanged servers run as the hosts of one process.
//!
//! A program that links this crate gets its definitions of the C library's functions for threads, locks, clocks, randomness,
//! sockets and files. They call the real functions until [`boot`]. From then on only one thread runs at a time, and it runs until
//! it blocks. The seed chooses the next thread. If none is ready, the clock jumps to the next timer or packet.
//!
//! [`scheduler`] and [`network`] decide what happens, and contain no unsafe code. [`kernel`] passes the turn between threads.
//! [`calls`] and [`disk`] translate the C functions, and [`control`] is the interface for tests. [`runner`] is behind the
//! attribute [`macro@test`], which runs a unit test here.

#![expect(unsafe_code, reason = "this crate implements functions of the C library")]

// The attribute for tests refers to this crate by its name.
#[cfg(test)]
extern crate self as gabion_simulated_kernel;

#[macro_use]
mod overrides;

mod calls;
mod control;
mod device;
pub mod disk;
mod kernel;
mod network;
mod runner;
mod scheduler;

pub use control::{Summary, boot, halt, reset_connections, set_link, summary};
pub use device::{Device, open_device};
pub use gabion_simulated_test::test;
pub use kernel::{now, obey_signals};
pub(crate) use kernel::{random, wait_for_disk};
pub use network::Link;
pub(crate) use overrides::fail;
pub use overrides::outside;
pub use runner::{block_on, run_test, scratch_directory};
pub use scheduler::Host;
