//! What operators do while the faults and the other workloads run.

mod grants;
mod members;
pub(crate) mod mirrors;
mod quotas;
pub(crate) mod schedules;
mod servers;
mod snapshots;
pub(crate) mod versions;

use futures_util::future::lazy;
use gabion_client::{Client, Error, FsPath, Role};

use crate::cluster;
use crate::run::Check;
use crate::workload::{next_number, path, repeat, start_some};

pub(crate) async fn start() -> Check {
    start_some(vec![
        Box::pin(lazy(|_| in_background(members::change()))),
        Box::pin(lazy(|_| in_background(servers::replace()))),
        Box::pin(lazy(|_| in_rounds("snapshots", snapshots::round, snapshots::check))),
        Box::pin(lazy(|_| in_rounds("schedules", schedules::round, schedules::check))),
        Box::pin(lazy(|_| in_rounds("grants", grants::round, grants::check))),
        Box::pin(lazy(|_| in_rounds("quotas", quotas::round, quotas::check))),
        Box::pin(lazy(|_| in_rounds("mirrors", mirrors::round, mirrors::check))),
        Box::pin(lazy(|_| in_rounds("versions", versions::round, versions::check))),
    ])
    .await
}

/// Starts a procedure that must finish once the faults have ended.
fn in_background(procedure: impl Future<Output = ()> + Send + 'static) -> Check {
    let task = tokio::spawn(procedure);
    Box::pin(async move { task.await.expect("the procedure does not fail") })
}

/// Starts a host that repeats `round`, each time in a new directory. After the faults, `check` examines what the rounds have left.
fn in_rounds(
    name: &'static str,
    round: impl AsyncFn(&Client, FsPath) -> Result<(), Error> + Copy + Send + Sync + 'static,
    check: impl AsyncFnOnce(&Client) -> Result<(), Error> + 'static,
) -> Check {
    let host = repeat(name, Role::Operator, async move |client: &Client| {
        let directory = path(&format!("/{name}/{}", next_number()));
        client.create_dir_all(&directory).await?;
        round(client, directory).await
    });
    Box::pin(async move {
        cluster::finished(host).await;
        check(&cluster::admin()).await.expect("nothing fails after the faults");
    })
}
