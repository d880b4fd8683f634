//! Setting up, configuring and watching a cluster, including the mistakes that operators make.

pub(crate) mod access;
pub(crate) mod addresses;
pub(crate) mod configuration;
pub(crate) mod health;
pub(crate) mod load;
pub(crate) mod local;
pub(crate) mod mistakes;
pub(crate) mod monitoring;
pub(crate) mod outcomes;
pub(crate) mod report;
pub(crate) mod settings;
pub(crate) mod setup;
pub(crate) mod space;
