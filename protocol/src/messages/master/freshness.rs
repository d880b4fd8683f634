//! How fresh an answer must be.

use serde::{Deserialize, Serialize};

/// How fresh the answer to a query must be.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Freshness {
    /// The answer contains every change that was acknowledged before the query began; the leader answers.
    Linearizable,
    /// The answer contains what the asked master has applied, which may lag behind the leader.
    Stale,
}
