//! The root keys that a master holds, and which of them it accepts.
//!
//! A master holds one root key, or two during a rotation. An identity names its root key (`ann@2`), so an acceptor knows which
//! key to prove. A dialer tries the oldest accepted root key first, because every master has that one until it is retired.
//!
//! | module | subject |
//! |---|---|
//! | `files` | loads the root keys, and stores the retirement in the master's directory |
//! | `keyring` | derives keys, and refuses those of a retired root key |
//!
//! Invariant: a retirement is never undone, and it takes effect before Raft starts. So it is stored in a file of its own in
//! addition to the rows, which may be behind after a start.

mod files;
mod keyring;

use std::time::Duration;

use gabion_protocol::error::{ErrorCode, WireError};
use gabion_protocol::keys::{Identity, Role};
use gabion_protocol::net::{Connection, Dialer, Dialing, dial};

pub use files::{RootFiles, RootsError};
pub use files::{store_oldest, stored_oldest};
pub use keyring::Keyring;

/// Begins the name under which a master connects to client addresses. No key can be issued for such a name.
const PROBE_PREFIX: &str = "probe:m";

/// Returns the identity with which master `id` connects to the addresses that admit no masters.
pub fn probe_identity(id: u64) -> Identity {
    Identity {
        role: Role::Client,
        id: format!("{PROBE_PREFIX}{id}"),
    }
}

/// Returns whether `identity` belongs to a master that probes an address.
pub fn is_probe(identity: &Identity) -> bool {
    identity.id.starts_with(PROBE_PREFIX)
}

/// Connects to another master with the first of `dialers` whose key it accepts. There is one dialer for each root key.
/// Returns the connection and the number of that root key.
///
/// # Errors
/// As [`dial`]. If every key is refused, the message contains each reason.
pub async fn dial_any(address: &str, dialers: &[Dialer], timeout: Duration) -> Result<(Connection, u32), WireError> {
    dial_any_by(dial, address, dialers, timeout).await
}

/// A function like [`dial`].
pub(crate) type Dial = for<'a> fn(&'a str, &'a Dialer, Duration) -> Dialing<'a>;

/// As [`dial_any`], with another way to connect.
pub(crate) async fn dial_any_by(
    dial: Dial,
    address: &str,
    dialers: &[Dialer],
    timeout: Duration,
) -> Result<(Connection, u32), WireError> {
    let mut reasons = Vec::new();
    for dialer in dialers {
        match dial(address, dialer, timeout).await {
            Ok(connection) => return Ok((connection, dialer.identity.name_and_root().1)),
            Err(error) if error.code == ErrorCode::WrongKey => reasons.push(error.message),
            Err(error) => return Err(error),
        }
    }
    if reasons.is_empty() {
        reasons.push("this master's root key has been retired".to_owned());
    }
    Err(WireError::new(ErrorCode::WrongKey, reasons.join("; "))
        .help("check that `key_file` and `previous_key_file` contain the same root keys on every master"))
}
