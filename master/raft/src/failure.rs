//! The reasons why Raft stops on a master.
//!
//! openraft passes errors on only as text. The module that meets an error therefore records its cause before openraft sees it.

use gabion_state::rows::RowsError;

use crate::store::StoreError;

/// Why Raft cannot continue on this master.
#[derive(Debug, Clone, thiserror::Error)]
pub enum Failure {
    /// The log or the rows are damaged, so a restart would not help.
    #[error("{0}")]
    Damaged(String),
    /// This master has met a peer of a later timeline.
    #[error("a restore has replaced this master: master {peer} belongs to the restored cluster")]
    Replaced {
        /// The id of that peer.
        peer: u64,
    },
    /// The log or a snapshot needs a newer release. The directory is intact.
    #[error("{0}")]
    Newer(String),
    /// Any other error, such as a disk that fails or is full.
    #[error("{0}")]
    Other(String),
}

impl Failure {
    /// Returns the failure for `error`, which has occurred during the attempt to do `action`.
    pub(crate) fn of_rows(action: impl std::fmt::Display, error: &RowsError) -> Self {
        let message = format!("cannot {action}: {error}");
        match error {
            RowsError::Newer { .. } | RowsError::Undecodable { .. } => Self::Newer(message),
            _ => Self::Other(message),
        }
    }
}

impl From<StoreError> for Failure {
    fn from(error: StoreError) -> Self {
        Self::Other(error.to_string())
    }
}

impl From<Failure> for std::io::Error {
    fn from(failure: Failure) -> Self {
        Self::other(failure)
    }
}
