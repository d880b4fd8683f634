//! Verifies signatures, with one module for each version. [`crate::forms`] uses the same two modules.

pub(crate) mod replays;
#[cfg(test)]
mod tests;
pub(crate) mod version2;
pub(crate) mod version4;
