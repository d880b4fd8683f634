//! The programs that the Helm chart runs to install or upgrade a cluster.

pub(crate) mod keys;
pub(crate) mod rollout;
