//! The connection to one master. It is direct, unless the master leads and only a follower can reach it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use gabion_protocol::net::{Connection, Dialer, Dialing, Progress, dial_early, dial_relayed};
use gabion_protocol::paths::Reach;
use gabion_protocol::process::monotonic;
use gabion_protocol::{ErrorCause, WireError};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::connections::cached::{CachedConnection, DIAL, LinkState};

#[derive(Debug, Default)]
pub(super) struct MasterLink {
    address: String,
    direct: CachedConnection,
    /// This is dropped as soon as a direct connection succeeds. Its calls still complete.
    relayed: watch::Sender<Option<Connection>>,
    is_opening_relay: AtomicBool,
    /// Siblings share this.
    reach: Arc<Mutex<Reach>>,
    /// Cancelled once the master's machine has failed to answer immediately.
    distant: CancellationToken,
}

impl MasterLink {
    pub(super) fn new(address: &str) -> Arc<Self> {
        Arc::new(Self {
            address: address.to_owned(),
            ..Self::default()
        })
    }

    /// Returns a link to the same master with connections of its own.
    pub(super) fn sibling(&self) -> Arc<Self> {
        Arc::new(Self {
            address: self.address.clone(),
            reach: Arc::clone(&self.reach),
            ..Self::default()
        })
    }

    pub(super) fn address(&self) -> &str {
        &self.address
    }

    /// Returns the state of the direct connection. Its end says nothing about a master that is reached through a relay.
    pub(super) fn state(&self) -> LinkState {
        match self.direct.state() {
            LinkState::Closed if self.relayed().is_some() => LinkState::Unknown,
            state => state,
        }
    }

    /// Returns the round trip, or zero if there is no connection.
    pub(super) fn round_trip(&self) -> Duration {
        self.current()
            .map_or(Duration::ZERO, |connection| connection.round_trip())
    }

    /// Completes once the master has turned out not to be nearby.
    pub(super) async fn distant(&self) {
        self.distant.cancelled().await;
    }

    /// Returns whether there is no connection, and attempts to connect are failing.
    pub(super) fn is_unreachable(&self) -> bool {
        self.current().is_none() && self.is_failing()
    }

    /// Returns whether the master leads and needs a relay, but has none.
    pub(super) fn is_cut_off(&self) -> bool {
        self.current().is_none() && self.reach.lock().is_cut_off(monotonic())
    }

    /// As [`Self::is_cut_off`], even if this process has been too busy to try again recently.
    pub(super) fn was_cut_off(&self) -> bool {
        self.current().is_none() && self.reach.lock().was_cut_off()
    }

    /// Records that a follower has named this master as the leader.
    pub(super) fn note_named(&self) {
        self.reach.lock().named(monotonic());
    }

    /// Records that the path of a connection has broken.
    pub(super) fn note_break(&self) {
        self.reach.lock().failed(monotonic());
    }

    /// Returns a connection, and dials if there is none. The master may not have [welcomed](Connection::welcomed) it yet.
    pub(super) async fn connection(self: &Arc<Self>, dialer: &Dialer) -> Result<Connection, WireError> {
        if let Some(direct) = self.direct.current() {
            return Ok(direct);
        }
        let mut relays = self.relayed.subscribe();
        loop {
            if let Some(relayed) = self.relayed() {
                if !self.is_failing() {
                    self.connect_ahead(dialer);
                }
                return Ok(relayed);
            }
            tokio::select! {
                direct = self.direct.connection_by(|| self.dial(dialer)) => return direct,
                _ = Box::pin(relays.changed()) => {}
            }
        }
    }

    /// Dials directly in the background, if there is no direct connection.
    pub(super) fn connect_ahead(self: &Arc<Self>, dialer: &Dialer) {
        tokio::spawn(self.direct.connection_by(|| self.dial(dialer)));
    }

    /// Returns whether the direct path was found broken, and has not worked since. If so, this tries again.
    pub(super) fn retest_if_broken(self: &Arc<Self>, dialer: &Dialer) -> bool {
        let is_broken = self.reach.lock().is_broken && self.direct.current().is_none();
        if is_broken && !self.is_failing() {
            self.connect_ahead(dialer);
        }
        is_broken
    }

    /// Connects through `follower` in the background, unless another relay is being opened.
    pub(super) fn relay_through(self: &Arc<Self>, follower: &str, dialer: &Dialer) {
        if self.is_opening_relay.swap(true, Ordering::AcqRel) {
            return;
        }
        let (link, follower, dialer) = (Arc::clone(self), follower.to_owned(), dialer.clone());
        tokio::spawn(async move {
            match dial_relayed(&follower, &dialer, DIAL).await {
                Ok(relayed) if relayed.peer().address == link.address && link.current().is_none() => {
                    tracing::info!(leader = %link.address, %follower, "cannot reach the leader directly; using a relay");
                    link.reach.lock().is_broken = true;
                    link.relayed.send_replace(Some(relayed));
                }
                // The leader has changed, or the direct path works again.
                Ok(_) => {}
                Err(error) => tracing::debug!(%follower, %error, "cannot open a relay to the leader"),
            }
            link.is_opening_relay.store(false, Ordering::Release);
        });
    }

    pub(super) fn close(&self) {
        self.direct.close();
        if let Some(relayed) = self.relayed() {
            relayed.close();
        }
    }

    fn dial(self: &Arc<Self>, dialer: &Dialer) -> Dialing<'static> {
        let (reach, distant) = (Arc::clone(&self.reach), self.distant.clone());
        let observer = Arc::new(move |progress: Progress| {
            match progress {
                Progress::Connected => *reach.lock() = Reach::default(),
                Progress::Unanswered | Progress::Failed => reach.lock().failed(monotonic()),
            }
            if progress == Progress::Unanswered {
                distant.cancel();
            }
        });
        let (link, dialer) = (Arc::clone(self), dialer.clone());
        Box::pin(async move {
            let direct = dial_early(&link.address, &dialer, DIAL, observer).await;
            let direct = direct.inspect_err(|error| link.reach.lock().is_broken |= error.is(ErrorCause::BrokenPath))?;
            link.relayed.send_if_modified(|relayed| relayed.take().is_some());
            Ok(direct)
        })
    }

    fn is_failing(&self) -> bool {
        self.reach.lock().is_failing(monotonic())
    }

    fn relayed(&self) -> Option<Connection> {
        self.relayed.borrow().clone().filter(|relayed| !relayed.is_retired())
    }

    pub(super) fn current(&self) -> Option<Connection> {
        self.direct.current().or_else(|| self.relayed())
    }
}
