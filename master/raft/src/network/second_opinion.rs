//! Tells a wrong address from a broken path, by comparing the attempts of several masters to connect to it.
//!
//! Only the TCP connection counts. The server's kernel answers that, however busy the server is.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// The time in which a connection opens even if its first packet is lost.
pub(crate) const CONNECT_TIME: Duration = Duration::from_millis(1500);

/// The result of one master's attempt **[format]**.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Attempt {
    Failed,
    Connected,
    /// The connection has opened, but has passed no network or firewall.
    SameMachine,
}

impl Attempt {
    /// Connects to `address`, and closes the connection without sending anything.
    pub(crate) async fn at(address: &str) -> Self {
        let connecting = async {
            let socket = TcpStream::connect(address).await?;
            std::io::Result::Ok((socket.local_addr()?.ip(), socket.peer_addr()?.ip()))
        };
        match timeout(CONNECT_TIME, connecting).await {
            Ok(Ok((own, peer))) if own == peer || peer.is_loopback() => Self::SameMachine,
            Ok(Ok(_)) => Self::Connected,
            Ok(Err(_)) | Err(_) => Self::Failed,
        }
    }

    /// Returns whether this attempt has failed at an address that works for the `others`.
    pub(crate) fn is_only_failure(self, others: &[Self]) -> bool {
        self == Self::Failed && others.contains(&Self::Connected) && !others.contains(&Self::Failed)
    }
}

#[cfg(test)]
mod tests {
    use super::Attempt::*;

    #[test]
    fn only_a_master_on_another_machine_can_vouch_for_an_address() {
        assert!(Failed.is_only_failure(&[Connected, SameMachine]));
        assert!(!Failed.is_only_failure(&[]), "there is no other master");
        assert!(!Failed.is_only_failure(&[SameMachine]), "the port may be closed");
        assert!(!Failed.is_only_failure(&[Connected, Failed]));
        assert!(!Connected.is_only_failure(&[Connected]), "the wrong process answers");
    }
}
