//! The workload for mirrors, which only some seeds would choose.

use super::steps::heal;
use crate::cluster;
use crate::operators::mirrors;
use crate::scenarios::data::steps::{await_leader, form};
use crate::workload::{path, pause};

pub(super) async fn a_mirror_fails_back_despite_interruptions_and_a_failover() {
    form::<3>(&[]).await;
    let client = cluster::admin();
    let fault = async {
        pause(5000).await;
        cluster::crash(await_leader().await);
    };
    let (round, ()) = tokio::join!(Box::pin(mirrors::round(&client, path("/m"))), Box::pin(fault));
    round.expect("no operation fails");
    heal().await;
}
