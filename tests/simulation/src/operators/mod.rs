//! What operators do while the faults and the other workloads run.

mod members;
mod servers;

use futures_util::future::lazy;

use crate::run::Check;
use crate::workload::start_some;

pub(crate) async fn start() -> Check {
    start_some(vec![
        Box::pin(lazy(|_| in_background(members::change()))),
        Box::pin(lazy(|_| in_background(servers::replace()))),
    ])
    .await
}

/// Starts a procedure that must finish once the faults have ended.
fn in_background(procedure: impl Future<Output = ()> + Send + 'static) -> Check {
    let task = tokio::spawn(procedure);
    Box::pin(async move { task.await.expect("the procedure does not fail") })
}
