//! Enforces and changes what keys may do. The rules themselves are in [`crate::state::access`].
//!
//! | module | subject |
//! |---|---|
//! | `rights` | confines a query to its key's rights, and names the sender of a command |
//! | `revocation` | refuses revoked keys, and ends their connections |
//! | `uses` | logs which keys are in use |
//! | `admin` | answers operators' requests about keys and the audit trail |
//! | `plan` | describes a change to keys before it is made |

mod admin;
mod plan;
pub(super) mod revocation;
mod rights;
pub(super) mod uses;
