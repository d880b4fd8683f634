//! Fixed sequences of faults. A seed takes another course after any change to the code, but a scenario keeps its meaning.

mod data;
mod kernel;
mod masters;

use crate::run::Scenario;

pub(crate) fn all() -> impl Iterator<Item = &'static Scenario> {
    [kernel::ALL, masters::ALL, data::ALL].into_iter().flatten()
}
