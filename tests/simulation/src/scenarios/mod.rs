//! Fixed sequences of faults. A seed takes another course after any change to the code, but a scenario keeps its meaning.

mod data;
mod kernel;
mod masters;
mod namespace;
mod network;
mod operations;
mod reports;

use crate::run::Scenario;

pub(crate) fn all() -> impl Iterator<Item = &'static Scenario> {
    [
        kernel::ALL,
        masters::ALL,
        data::ALL,
        namespace::ALL,
        network::ALL,
        operations::ALL,
    ]
    .into_iter()
    .flatten()
}
