//! Tools for running a Gabion cluster: verification, beside the scripts that start, stop and test a cluster.
//!
//! | module | what it does |
//! |---|---|
//! | [`verify`] | compares a cluster with what it should hold: trees, replicas, masters, directories of stopped servers |
//! | [`program`] | the command line of `gabion-verify` |

pub mod program;
pub mod verify;

// These only choose features. Cargo.toml says why.
use {num_traits as _, regex_syntax as _, zerocopy as _};
