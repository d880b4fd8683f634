//! What operators do while the faults and the other workloads run.

mod members;
mod servers;
pub(crate) mod upgrade;

use futures_util::future::lazy;

use crate::run::Check;
use crate::workload::start_some;

pub(crate) async fn start() -> Check {
    let changes = start_some(vec![
        Box::pin(lazy(|_| in_background(members::change()))),
        Box::pin(lazy(|_| in_background(servers::replace()))),
    ])
    .await;
    let upgrade = upgrade::is_pending().then(|| in_background(upgrade::finish()));
    Box::pin(async move {
        changes.await;
        if let Some(upgrade) = upgrade {
            upgrade.await;
        }
    })
}

/// Starts a procedure that must finish once the faults have ended.
fn in_background(procedure: impl Future<Output = ()> + Send + 'static) -> Check {
    let task = tokio::spawn(procedure);
    Box::pin(async move { task.await.expect("the procedure does not fail") })
}
