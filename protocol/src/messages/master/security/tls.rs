//! What operators see of the cluster's TLS mode.

use serde::{Deserialize, Serialize};

use crate::keys::Identity;
use crate::tls::TlsMode;

/// The cluster's TLS mode, and who would be refused if TLS were required.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TlsStatus {
    /// The mode.
    pub mode: TlsMode,
    /// The names of the chunkservers whose release does not support TLS.
    pub old_servers: Vec<String>,
    /// The keys that have connected without TLS within the last day, those of the oldest releases first. At most
    /// [`crate::limits::BATCH_ROWS_MAX`] are listed.
    pub plain_keys: Vec<PlainKey>,
}

/// A key that has connected without TLS.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlainKey {
    /// The key's role and name.
    pub identity: Identity,
    /// Milliseconds since it was last recorded without TLS.
    pub ago_ms: u64,
    /// The address from which it connected.
    pub address: String,
    /// The highest feature level of the program that connected.
    pub level: u32,
}
