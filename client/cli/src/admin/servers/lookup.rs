//! Finds the chunkserver that an operator has named.

use gabion_client::terminal::Failure;
use gabion_protocol::{ErrorCode, ServerId};

/// Returns the last of `servers` that has the name `wanted`, or else the one with that number. In the masters' lists the
/// last is the newest. Fails if there is none.
pub(crate) fn find_server<'a, T>(
    servers: &'a [T],
    identity: fn(&T) -> (ServerId, &str),
    wanted: &str,
) -> Result<&'a T, Failure> {
    let help = "list the chunkservers with `gabion admin server list`";
    let number = wanted.parse().map(ServerId);
    let named = servers.iter().rfind(|server| identity(server).1 == wanted);
    let found = named.or_else(|| servers.iter().find(|server| Ok(identity(server).0) == number));
    found.ok_or_else(|| Failure::code(ErrorCode::NotFound, format!("there is no chunkserver {wanted}"), help))
}
