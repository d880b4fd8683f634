//! Starts the tasks that write to a connection and read from it.

use std::collections::HashMap;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock, Weak};

use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::dialed::add_dialed;
use super::ends::{Peer, Setup, Side};
use super::routes::Routes;
use super::shared::Shared;
use super::times::Stopwatches;
use super::tls_mode::follow_policy;
use crate::error::WireError;
use crate::frame::{Frame, FrameError, FrameLimits, Kind};
use crate::limits::SEND_QUEUE_FRAMES;
use crate::messages::{Answer, decode};
use crate::net::link::{Link, broken};
use crate::net::liveness::segments::{self, Batching, Sender};
use crate::net::liveness::{Gauge, Prober, Watchdog};
use crate::net::reader::FrameReader;
use crate::net::tls::ReadHalf;
use crate::net::writer;

/// Starts the tasks, and returns the state that they share. They do not keep it alive.
pub(super) fn start(peer: Peer, setup: Setup, link: Link, incoming: Option<mpsc::Sender<Frame>>) -> Arc<Shared> {
    let (side, mut reader, write_half) = (setup.side, link.reader, link.writer);
    // Anybody on the path could forge a setting on a plain connection.
    let learner = (setup.is_peer_master && peer.is_encrypted).then(|| setup.policy.clone());
    let (queue, frames) = mpsc::channel(SEND_QUEUE_FRAMES);
    let closed = CancellationToken::new();
    let shared = Arc::new(Shared {
        peer,
        queue,
        slots: Mutex::new(Some(HashMap::new())),
        next_stream: AtomicU64::new(if side == Side::Dialer { 1 } else { 2 }),
        closed: closed.clone(),
        retired: closed.child_token(),
        gauge: Gauge::new(write_half.socket.as_ref(), closed.clone()),
        stopwatches: Stopwatches::new(),
        welcome: OnceLock::new(),
        decided: CancellationToken::new(),
    });
    if side == Side::Dialer {
        add_dialed(&shared);
    }
    let welcome_from = setup.awaits_welcome.then(|| shared.peer.address.clone());
    if welcome_from.is_none() {
        shared.decide(Ok(()));
    }
    let prober = (side == Side::Dialer).then(|| Arc::downgrade(&shared) as Weak<dyn Prober>);
    // A master leaves it to its many peers to notice a broken path.
    let watchdog = Watchdog::new(shared.gauge.clone(), side == Side::Dialer || !setup.is_master, prober);
    let chunkserver = shared
        .gauge
        .remote_host()
        .filter(|_| side == Side::Dialer && !setup.is_peer_master);
    // A chunkserver resets the connection if its large packets are lost.
    let note_failure = move |error: &std::io::Error| {
        if let Some(host) = chunkserver.filter(|_| error.kind() == std::io::ErrorKind::ConnectionReset) {
            segments::suspect(host);
        }
    };
    if let Some(host) = chunkserver.filter(|_| Sender::new(write_half.socket.as_ref()).small.is_some())
        && segments::suspicion(host).is_some()
    {
        let retired = shared.retired.clone();
        tokio::spawn(async move {
            while let Some(left) = segments::suspicion(host).filter(|_| !retired.is_cancelled()) {
                retired.run_until_cancelled(tokio::time::sleep(left)).await;
            }
            retired.cancel();
        });
    }
    let batching = (setup.is_master || setup.is_peer_master).then(|| Batching::new(shared.gauge.clone()));
    let following = follow_policy(&shared, setup);
    let about = shared.peer.to_string();
    let (stop, decided) = (closed.clone(), shared.decided.clone());
    tokio::spawn(async move {
        let ended = stop
            .run_until_cancelled(writer::write_all(write_half, frames, watchdog, batching))
            .await;
        if let Some(Err(error)) = ended {
            tracing::debug!(peer = %about, %error, "cannot write to the connection");
            note_failure(&error);
            // If the peer has refused the connection, the reader is about to learn why.
            if error.raw_os_error().is_some() {
                stop.run_until_cancelled(decided.cancelled()).await;
            }
        }
        stop.cancel();
    });
    tokio::spawn(closed.clone().run_until_cancelled_owned(following));
    let weak = Arc::downgrade(&shared);
    let about = shared.peer.to_string();
    tokio::spawn(async move {
        let routes = Routes {
            shared: weak,
            ours: if side == Side::Dialer { 1 } else { 0 },
            incoming,
            learner,
        };
        if let Some(address) = welcome_from {
            let welcome = closed
                .run_until_cancelled(Box::pin(read_welcome(&mut reader, &address)))
                .await;
            if let Some(shared) = routes.shared.upgrade() {
                shared.decide(welcome.unwrap_or_else(|| Err(shared.lost())));
            }
        }
        if let Some(Err(error)) = closed.run_until_cancelled(routes.read_all(reader)).await {
            tracing::debug!(peer = %about, %error, "cannot read from the connection");
            if let FrameError::Io(error) = &error {
                note_failure(error);
            }
        }
        closed.cancel();
        if let Some(shared) = routes.shared.upgrade() {
            *shared.slots.lock() = None;
        }
    });
    shared
}

/// Receives the last frame of the handshake with `address`.
async fn read_welcome(reader: &mut FrameReader<ReadHalf>, address: &str) -> Result<(), WireError> {
    match reader.next(FrameLimits::HELLO).await {
        Ok(Some(frame)) if frame.kind == Kind::Welcome => {
            decode::<Answer<()>>(&frame.message).map_err(|error| broken(address, &error))?
        }
        Ok(_) => Err(broken(address, &"the peer did not accept the connection")),
        Err(error) => Err(broken(address, &error)),
    }
}
