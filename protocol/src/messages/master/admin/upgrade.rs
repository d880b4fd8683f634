//! Upgrades to a newer release: the cluster's feature level, and the levels that its masters support.

use serde::{Deserialize, Serialize};

use crate::ids::MasterId;

/// The cluster's feature level, and which masters prevent a higher one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpgradeStatus {
    /// The cluster's feature level.
    pub level: u32,
    /// The highest level that any of its masters supports.
    pub newest: u32,
    /// All masters, voters and learners.
    pub masters: Vec<MasterLevel>,
}

/// The feature levels that a master's program supports, as the leader knows it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MasterLevel {
    /// The master.
    pub id: MasterId,
    /// The highest level that it supports, as last reported; `None` if it never answered this leader, or cannot tell.
    pub known: Option<u32>,
    /// Why it does not answer the leader, if it does not.
    pub silent: Option<String>,
}

impl UpgradeStatus {
    /// Returns the masters that prevent the cluster from having `level`: they do not answer, or do not support it.
    pub fn in_the_way(&self, level: u32) -> impl Iterator<Item = &MasterLevel> {
        self.masters.iter().filter(move |master| !master.is_ready(level))
    }
}

impl MasterLevel {
    /// Returns whether the master answers and supports `level`.
    #[must_use]
    pub fn is_ready(&self, level: u32) -> bool {
        self.silent.is_none() && self.known >= Some(level)
    }
}
