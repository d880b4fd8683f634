//! Fixed sequences of faults. A seed takes another course after any change to the code, but a scenario keeps its meaning.

mod data;
mod kernel;
mod masters;
mod mounts;
mod namespace;
mod network;
mod operations;
mod reports;
mod tree;

use crate::run::Scenario;

pub(crate) fn all() -> impl Iterator<Item = &'static Scenario> {
    [
        kernel::ALL,
        masters::ALL,
        mounts::ALL,
        data::ALL,
        namespace::ALL,
        network::ALL,
        operations::ALL,
        tree::ALL,
    ]
    .into_iter()
    .flatten()
}
