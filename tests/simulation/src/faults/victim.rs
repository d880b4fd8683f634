//! Seeds in which all faults hit one host, the *victim*. The other hosts' operations must complete while it is still faulty.

use std::sync::{LazyLock, OnceLock};
use std::time::Duration;

use gabion_simulated_kernel::Host;
use tokio::sync::{RwLock, RwLockReadGuard};

/// The longest time that such an operation may take.
pub(crate) const OPERATION_MAX: Duration = Duration::from_secs(20);

pub(super) static VICTIM: OnceLock<Host> = OnceLock::new();
/// Each operation that must complete shares this lock.
static OPERATIONS: RwLock<()> = RwLock::const_new(());

/// Returns whether all faults of this seed hit the same host.
pub(crate) fn has_one_victim() -> bool {
    static HAS_ONE_VICTIM: LazyLock<bool> = LazyLock::new(|| fastrand::u8(..3) == 0);
    *HAS_ONE_VICTIM
}

/// Returns whether the operations of the calling host must succeed, because only one other host is faulty.
pub(crate) fn must_succeed() -> bool {
    spares(Host::current())
}

/// Returns whether only one host is faulty, and it is not `host`.
pub(crate) fn spares(host: Host) -> bool {
    VICTIM.get().is_some_and(|victim| *victim != host)
}

/// Returns a guard if the calling host's next operation must succeed. No fault ends while the guard exists.
pub(crate) async fn demand_success() -> Option<RwLockReadGuard<'static, ()>> {
    if must_succeed() {
        Some(OPERATIONS.read().await)
    } else {
        None
    }
}

/// Lets a fault last for `duration`, and then until the operations that must succeed have ended.
pub(super) async fn last_for(duration: Duration) {
    tokio::time::sleep(duration).await;
    drop(OPERATIONS.write().await);
}
