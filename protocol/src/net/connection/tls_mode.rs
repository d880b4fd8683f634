//! Announces the cluster's TLS mode on a connection, and retires a connection that no longer fits it.

use std::sync::Arc;
use std::time::Duration;

use super::ends::{Setup, Side};
use super::shared::{Shared, notice};
use crate::frame::Kind;
use crate::messages::encode;
use crate::tls::TlsSetting;

/// How long a retired plain connection may complete its work. No request to a master takes longer.
const RETIREMENT: Duration = Duration::from_secs(30);

/// Returns the task that keeps a connection in line with the TLS mode. It does not keep the connection open.
pub(super) fn follow_policy(shared: &Arc<Shared>, setup: Setup) -> impl Future<Output = ()> + use<> {
    let is_encrypted = shared.peer.is_encrypted;
    let (queue, closed, retired) = (shared.queue.downgrade(), shared.closed.clone(), shared.retired.clone());
    let announces = setup.is_master && is_encrypted;
    let mut changes = setup.policy.subscribe();
    let mut known = *changes.borrow_and_update();
    let mut has_wanted_tls = setup.has_dialed_tls;
    // A master that does not know the mode sends an empty notice, because silence means that the mode was never set.
    let announce =
        |setting: Option<TlsSetting>| notice(Kind::TlsSetting, setting.as_ref().map(encode).unwrap_or_default());
    if announces && known.announcement() != Some(TlsSetting::UNSET) {
        // The queue is still empty, so the peer knows the mode before it receives anything else.
        let _ = shared.queue.try_send(announce(known.announcement()));
    }
    async move {
        let send = async |outgoing| {
            if let Some(queue) = queue.upgrade() {
                // If this fails, the connection has ended.
                let _ = queue.send(outgoing).await;
            }
        };
        loop {
            match (setup.side, is_encrypted) {
                (Side::Dialer, false) if known.dials_tls() => {
                    // The acceptor may not know the mode, or may not be who it was when the connection was opened.
                    retired.cancel();
                    tokio::time::sleep(RETIREMENT).await;
                    return closed.cancel();
                }
                (Side::Acceptor, false) if known.demands_tls() => {
                    // The time runs even if the peer does not read.
                    let asked = async {
                        send(notice(Kind::Retire, Vec::new())).await;
                        std::future::pending::<()>().await;
                    };
                    let _ = tokio::time::timeout(RETIREMENT, asked).await;
                    return closed.cancel();
                }
                (Side::Dialer, true) if known.dials_tls() => has_wanted_tls = true,
                // If only the acceptor has wanted TLS, a new connection would be no different.
                (Side::Dialer, true) if has_wanted_tls => retired.cancel(),
                _ => {}
            }
            if changes.changed().await.is_err() {
                return;
            }
            let before = std::mem::replace(&mut known, *changes.borrow_and_update());
            if announces && known.announcement() != before.announcement() {
                send(announce(known.announcement())).await;
            }
        }
    }
}
