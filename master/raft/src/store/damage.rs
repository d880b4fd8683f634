//! Stops a master as soon as any reader finds its rows damaged.
//!
//! Otherwise a leader would keep failing the queries for those rows, although the other masters could answer them.

use tokio::sync::watch;

/// Records damage of a master's rows. Clones share one alarm.
#[derive(Debug, Clone, Default)]
pub(crate) struct DamageAlarm(watch::Sender<Option<String>>);

impl DamageAlarm {
    pub(crate) fn raise(&self, error: impl std::fmt::Display) {
        self.0
            .send_replace(Some(format!("this master's metadata is damaged: {error}")));
    }

    /// Describes the damage, if any was found.
    pub(crate) fn message(&self) -> Option<String> {
        self.0.borrow().clone()
    }

    /// Waits until damage is found.
    pub(crate) async fn raised(&self) {
        // It cannot fail while the sender exists.
        let _ = self.0.subscribe().wait_for(Option::is_some).await;
    }
}
