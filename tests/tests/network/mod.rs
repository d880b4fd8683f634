//! Partial network failures: whichever single host or link misbehaves, work continues without an error, locks survive, and
//! health names the culprit. Every machine has its own network namespace, and TLS is required.
//!
//! The suites `leader` and `clocks` cover complete cuts and wrong clocks.

#![allow(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

mod dialing;
mod elections;
mod faults;
mod full_load;
mod mixed;
mod single;
mod site;
