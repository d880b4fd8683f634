//! Fuzz targets for the decoders that face the network. `ops/fuzz` runs them with libFuzzer.
//!
//! Each target is an ordinary function, so the unit test below keeps it compiling and runs it on its seeds. To add one, write a
//! module with a [`Target`], list it in that test, and add a program to `fuzz_targets` and to `Cargo.toml`.

pub mod frames;
mod golden;
pub mod handshake;
pub mod master_request;
pub mod s3_gateway;
pub mod status_port;

use std::path::Path;

/// A decoder, and the properties that it has for every input.
#[derive(Debug)]
pub struct Target {
    /// The name of its program.
    pub name: &'static str,
    /// Returns the valid inputs from which the fuzzer starts.
    seeds: fn() -> Vec<Vec<u8>>,
    /// Panics if a property does not hold for an input. Returns whether the decoder accepted the input.
    check: fn(&[u8]) -> bool,
    /// The most memory that `check` may hold at a time, besides a few copies of its input.
    memory_bytes_max: u64,
}

impl Target {
    /// Checks all properties for `input`, and returns whether the decoder accepted it.
    ///
    /// # Panics
    /// If a property does not hold.
    pub fn run(&self, input: &[u8]) -> bool {
        let mut is_accepted = false;
        let peak = allocation_counter::measure(|| is_accepted = (self.check)(input)).bytes_max;
        let limit = self.memory_bytes_max + 8 * input.len() as u64;
        assert!(
            peak <= limit,
            "{} bytes of input took {peak} bytes of memory",
            input.len()
        );
        is_accepted
    }

    /// Writes the seeds to the directory that `GABION_FUZZ_CORPUS` names, if it is set.
    ///
    /// # Panics
    /// If they cannot be written.
    pub fn write_seeds(&self) {
        let Some(corpus) = std::env::var_os("GABION_FUZZ_CORPUS") else {
            return;
        };
        for (number, seed) in (self.seeds)().iter().enumerate() {
            std::fs::write(Path::new(&corpus).join(format!("seed-{number}")), seed).expect("the corpus is writable");
        }
    }
}

/// Defines the libFuzzer program for a [`Target`]. libFuzzer reads its corpus after `init` has run.
#[macro_export]
macro_rules! program {
    ($target:expr) => {
        libfuzzer_sys::fuzz_target!(init: $target.write_seeds(), |input: &[u8]| {
            $target.run(input);
        });
    };
}

/// Runs `future` on a runtime that is reused for all inputs.
fn block_on<T>(future: impl Future<Output = T>) -> T {
    thread_local! {
        static RUNTIME: tokio::runtime::Runtime =
            tokio::runtime::Builder::new_current_thread().enable_time().build().expect("a runtime can be built");
    }
    RUNTIME.with(|runtime| runtime.block_on(future))
}

#[cfg(test)]
mod tests {
    use super::*;

    const TARGETS: &[Target] = &[
        frames::TARGET,
        handshake::TARGET,
        master_request::TARGET,
        s3_gateway::TARGET,
        status_port::TARGET,
    ];

    #[test]
    fn every_target_accepts_its_seeds_and_survives_damaged_ones() {
        for target in TARGETS {
            let seeds = (target.seeds)();
            assert!(!seeds.is_empty(), "{}", target.name);
            for (number, mut seed) in seeds.into_iter().enumerate() {
                assert!(target.run(&seed), "{} rejects {}", target.name, seed.escape_ascii());
                let place = number * 7 % seed.len();
                target.run(&seed[..place]);
                seed[place] ^= 0xff;
                target.run(&seed);
            }
        }
    }

    #[test]
    fn every_target_has_a_program() {
        let manifest: toml::Table = include_str!("../Cargo.toml").parse().unwrap();
        let programs = manifest["bin"].as_array().unwrap().iter();
        let programs: Vec<_> = programs.map(|program| program["name"].as_str().unwrap()).collect();
        assert_eq!(programs, TARGETS.iter().map(|target| target.name).collect::<Vec<_>>());
    }

    #[test]
    #[should_panic = "bytes of memory"]
    fn a_decoder_that_trusts_a_declared_length_is_caught() {
        let trusting = Target {
            check: |input| std::hint::black_box(vec![0u8; usize::from(input[0]) << 16]).is_empty(),
            ..frames::TARGET
        };
        trusting.run(&[0xff]);
    }
}
