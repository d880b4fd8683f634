//! What a server tells the service manager that started it. Without one, nothing is sent.

use sd_notify::NotifyState;

/// How often the watchdog is fed within its timeout, so that one late message ends no process.
const FEEDS_PER_TIMEOUT: u32 = 4;

/// Tells the service manager that this process has started, and feeds its watchdog for as long as the current runtime runs
/// tasks.
///
/// A server has started once it listens. It does not wait for the rest of its cluster, or the first master could never be
/// started. The watchdog depends on no disk and no other server either, because a restart would fix neither.
///
/// # Panics
/// If there is a watchdog and the caller is outside a Tokio runtime.
pub fn notify_ready() {
    notify(NotifyState::Ready);
    if let Some(timeout) = sd_notify::watchdog_enabled() {
        tokio::spawn(async move {
            loop {
                notify(NotifyState::Watchdog);
                tokio::time::sleep(timeout / FEEDS_PER_TIMEOUT).await;
            }
        });
    }
}

fn notify(state: NotifyState<'_>) {
    if let Err(error) = sd_notify::notify(&[state]) {
        tracing::warn!(%error, "cannot reach the service manager at NOTIFY_SOCKET");
    }
}
