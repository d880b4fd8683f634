//! The workload for versions, with faults at fixed moments.

use gabion_client::{AttributeFilter, Ino};

use super::steps::{heal, mkdir};
use crate::operators::versions;
use crate::scenarios::data::steps::{DEADLINE, await_leader, form};
use crate::workload::path;
use crate::{cluster, run};

const YEAR_MS: i64 = 365 * 86_400_000;

pub(super) async fn versions_survive_a_failover_and_a_jump_of_all_clocks() {
    form::<3>(&[]).await;
    mkdir("/v").await;
    let client = cluster::admin();
    let names = client.at(Ino::ROOT);
    let stat = async |at: &str| names.stat(&path(at), AttributeFilter::all_with_versions()).await.ok();
    let faults = async {
        let has_files = async || stat("/v").await.is_some_and(|directory| directory.entry.children > 0);
        run::until("the uploads have begun", DEADLINE, has_files).await;
        cluster::crash(await_leader().await);
        let is_locked = async || {
            stat("/v/locked")
                .await
                .and_then(|file| file.version_info()?.retention)
                .is_some()
        };
        run::until("a version is locked", DEADLINE, is_locked).await;
        cluster::masters()
            .into_iter()
            .for_each(|master| master.shift_wall_clock(YEAR_MS));
    };
    let (round, ()) = tokio::join!(Box::pin(versions::round(&client, path("/v"))), Box::pin(faults));
    round.expect("no operation fails");
    heal().await;
    versions::check(&client).await.expect("all versions can be read");
}
