//! The rows about root keys **[format]**. They contain only the keys' numbers.

use serde::{Deserialize, Serialize};

/// The number of the oldest root key that is not retired. The row exists once a root key has been retired.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct OldestRoot(pub u32);

/// The number of the root key that a chunkserver's key was issued from.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerRoot(pub u32);
