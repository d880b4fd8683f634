//! The workloads for names, locks, leases and delegations, each with its invariants.

mod delegations;
pub(crate) mod leases;
mod locks;
pub(crate) mod names;
mod rounds;

use crate::run::Check;
use crate::workload::start_some;

pub(crate) async fn start() -> Check {
    start_some(vec![
        Box::pin(names::start()),
        Box::pin(locks::start()),
        Box::pin(delegations::start()),
        Box::pin(leases::start()),
    ])
    .await
}
