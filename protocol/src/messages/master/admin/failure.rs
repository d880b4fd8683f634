//! Reports of reads and writes that keep failing. File data does not pass through the masters, so only clients see these failures.

use serde::{Deserialize, Serialize};

use crate::error::ErrorCode;
use crate::ids::ServerId;

/// Whether an operation reads or writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Direction {
    /// It reads data or metadata.
    Read,
    /// It writes data or changes metadata.
    Write,
}

/// A read or write that has failed, or has made no progress for a long time, through no fault of its client. It names no file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailureReport {
    /// Whether it was a read or a write.
    pub direction: Direction,
    /// The code of its last error.
    pub code: ErrorCode,
    /// The chunkservers on which it has failed, if they are known.
    pub servers: Vec<ServerId>,
}
