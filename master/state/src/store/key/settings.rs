//! The row of the settings that operators have changed **[format]**.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The settings that operators have changed. They take precedence over every master's configuration.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct OperatorSettings {
    /// Counts the changes.
    pub version: u64,
    /// The values by key, written as in a configuration file.
    pub values: BTreeMap<String, String>,
    /// The defaults that the cluster was created with, which a reset restores. `None` until one of them is first changed.
    pub initial: Option<FileDefaults>,
}

/// The cluster's defaults for storing and removing files.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileDefaults {
    /// Replicas of each chunk.
    pub replicas: u8,
    /// Maximum length of a chunk, in bytes.
    pub chunk_bytes: u64,
    /// How long removed files can be restored, in milliseconds of state time.
    pub trash_ms: u64,
}

/// How far ahead a new retention or lock may end, in milliseconds. The row exists while an operator has set a limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetentionLimit(pub u64);
