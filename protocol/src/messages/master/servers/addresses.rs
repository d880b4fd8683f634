//! The addresses in a chunkserver's configuration, which the leader checks.

use serde::{Deserialize, Serialize};

use crate::ids::{Incarnation, ServerId};

/// The addresses that a running chunkserver is configured with.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddressReport {
    /// The number of the chunkserver.
    pub server: ServerId,
    /// The incarnation of its directory.
    pub incarnation: Incarnation,
    /// The address that it advertises. It differs from the registered one if a copy of the server has registered since.
    pub address: String,
    /// Its setting `masters`.
    pub masters: Vec<String>,
}
