//! The jobs that the Helm chart runs before and after an installation or an upgrade.

pub(crate) mod keys;
pub(crate) mod rollout;
