//! Tools for running a Gabion cluster: verification, beside the scripts that start, stop and test a cluster.
//!
//! | module | what it does |
//! |---|---|
//! | [`verify`] | compares a cluster with what it should hold: trees, replicas, masters, directories of stopped servers |
//! | [`program`] | the command line of `gabion-verify` |

pub mod program;
pub mod verify;
