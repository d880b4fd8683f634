//! What a process knows about its cluster's TLS mode, and what follows from that for a connection.

use tokio::sync::watch;

use crate::tls::{TlsMode, TlsSetting};

/// The TLS mode as one process knows it. Clones share it, and so do all connections that are made with them.
///
/// Masters read the mode from their rows. Every other process learns it from the masters, over encrypted connections.
#[derive(Debug, Clone)]
pub struct TlsPolicy(watch::Sender<Knowledge>);

/// The state of a [`TlsPolicy`] at one time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::net) struct Knowledge {
    pub(in crate::net) setting: TlsSetting,
    /// Whether this process dials with TLS in every mode.
    insists: bool,
    /// Whether this process dials with TLS because no master has told it the mode yet. A plain hello would show its name.
    is_uninformed: bool,
    /// Whether this master uses TLS in both directions because it does not know the mode yet.
    is_cautious: bool,
}

impl Knowledge {
    /// Returns whether this process begins its connections with TLS. It never falls back from that.
    pub(in crate::net) fn dials_tls(self) -> bool {
        self.insists || self.is_uninformed || self.demands_tls()
    }

    /// Returns whether this server asks a plain peer to connect again with TLS.
    pub(in crate::net) fn demands_tls(self) -> bool {
        self.is_cautious || self.setting.mode != TlsMode::Off
    }

    /// Returns the setting that a master tells its peers, or `None` if it knows none.
    pub(in crate::net) fn announcement(self) -> Option<TlsSetting> {
        (!self.is_cautious || self.setting != TlsSetting::UNSET).then_some(self.setting)
    }
}

impl Default for TlsPolicy {
    /// Returns a policy that assumes the mode `off`.
    fn default() -> Self {
        Self(watch::Sender::new(Knowledge {
            setting: TlsSetting::UNSET,
            insists: false,
            is_uninformed: false,
            is_cautious: false,
        }))
    }
}

impl TlsPolicy {
    /// Returns the policy of a client or chunkserver that starts with `stored`. If that is [unset](TlsSetting::UNSET), the
    /// process dials with TLS until a master has told it the mode.
    #[must_use]
    pub fn starting_with(stored: TlsSetting) -> Self {
        let policy = Self::default();
        policy.0.send_modify(|known| {
            known.setting = stored;
            known.is_uninformed = stored == TlsSetting::UNSET;
        });
        policy
    }

    /// Returns the policy of a client that never connects without TLS, whatever the cluster's mode is.
    #[must_use]
    pub fn insisting() -> Self {
        let policy = Self::default();
        policy.0.send_modify(|known| known.insists = true);
        policy
    }

    /// Makes a master dial with TLS, and invite peers to use it, until it next [learns](Self::learn) the mode.
    pub fn be_cautious(&self) {
        self.0.send_modify(|known| known.is_cautious = true);
    }

    /// Returns the newest setting that is known.
    #[must_use]
    pub fn setting(&self) -> TlsSetting {
        self.knowledge().setting
    }

    /// Puts `setting` into effect, unless a newer one is known. Connections that do not fit it are replaced.
    pub fn learn(&self, setting: TlsSetting) {
        self.0.send_if_modified(|known| {
            let before = *known;
            known.setting = known.setting.newest(setting);
            known.is_uninformed = false;
            known.is_cautious = false;
            if known.setting.mode != before.setting.mode {
                tracing::debug!(mode = %known.setting.mode, "learnt the cluster's TLS mode");
            }
            *known != before
        });
    }

    /// Notes that a master has announced nothing, which means that the mode was never set. A cautious master stays cautious,
    /// because masters of the previous release are also silent if they do not know the mode.
    pub(in crate::net) fn note_silence(&self) {
        self.0
            .send_if_modified(|known| std::mem::take(&mut known.is_uninformed));
    }

    /// Waits until the setting differs from `known`, and returns it.
    pub async fn changed_from(&self, known: TlsSetting) -> TlsSetting {
        // The sender lives in self, so waiting cannot fail.
        let _ = self.subscribe().wait_for(|now| now.setting != known).await;
        self.setting()
    }

    /// Returns a copy that does not pass on what it learns. A master dials with one whenever the peer proves a key that is not
    /// a master's, because the holder of such a key must not be able to change the master's mode.
    #[must_use]
    pub fn detached(&self) -> Self {
        Self(watch::Sender::new(self.knowledge()))
    }

    pub(in crate::net) fn knowledge(&self) -> Knowledge {
        *self.0.borrow()
    }

    pub(in crate::net) fn subscribe(&self) -> watch::Receiver<Knowledge> {
        self.0.subscribe()
    }
}
