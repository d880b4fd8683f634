//! Runs the real masters, chunkservers and client library in virtual time, under faults that a seed chooses.
//! `docs/design/simulation.md` describes the design.
//!
//! [`batch`] starts this program again for each case, and [`case`] is what happens in that process.

#[macro_use]
mod run;

mod batch;
mod case;
mod cluster;
mod data;
mod faults;
mod gateway;
mod known;
mod masters;
mod metadata;
mod mount;
mod operators;
mod scenarios;
mod trace;
mod tree;
mod workload;

use std::process::ExitCode;

use clap::Parser as _;
use gabion_protocol::output;

fn main() -> ExitCode {
    if let Some(order) = case::Order::from_environment() {
        order.simulate();
    }
    match batch::run(&batch::Options::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            output::note(format!("error: {error:#}"));
            ExitCode::FAILURE
        }
    }
}
