//! The repository itself: the manual, the examples and the layering of the code.

pub(crate) mod checkouts;
pub(crate) mod examples;
pub(crate) mod generated;
pub(crate) mod identifiers;
pub(crate) mod imports;
pub(crate) mod layers;
pub(crate) mod manual;
pub(crate) mod processors;
pub(crate) mod test_runs;
