//! The steps that these scenarios share.

use std::time::Duration;

use gabion_client::{CreateOptions, Error, Health, Role, ServerInfo};
use gabion_simulated_kernel::Host;

use crate::cluster::{self, Shape};
use crate::run;
use crate::scenarios::data::steps::DEADLINE;
use crate::scenarios::reports::status;
use crate::workload::path;

/// Forms a cluster with one master, which warns without delay, and returns its chunkservers.
pub(crate) async fn form_small<const CHUNKSERVERS: usize>(settings: &[&str]) -> [Host; CHUNKSERVERS] {
    let mut shape = Shape {
        masters: 1,
        chunkservers: CHUNKSERVERS as u64,
        ..Shape::default()
    };
    let settings = ["timing.placement_wait=1s", "health.grace_max=1s"]
        .iter()
        .chain(settings);
    shape.master_settings.extend(settings.map(ToString::to_string));
    cluster::form(shape).await;
    cluster::chunkservers()
        .try_into()
        .expect("all chunkservers have started")
}

/// Uploads a file that contains its own name. The client is new, so it has no chunks that were placed earlier.
pub(super) async fn upload(name: &str, replicas: u8) -> Result<(), Error> {
    let mut config = cluster::client_config(Role::Client, "uploader");
    config.wait = Duration::from_secs(5);
    let options = CreateOptions {
        replicas: Some(replicas),
        ..CreateOptions::default()
    };
    let mut writer = cluster::connect(config).await.create(&path(name), options).await?;
    writer.write(name).await?;
    writer.finish().await.map(drop)
}

pub(super) async fn assert_readable(name: &str) {
    assert_eq!(
        cluster::admin().read(&path(name)).await.expect("the file is readable"),
        name
    );
}

/// Returns the leader's entries for `server`. It has several if it has started without its disks.
pub(super) async fn entries(server: Host) -> Vec<ServerInfo> {
    let mut servers = Vec::from_iter(status().await.server_infos().cloned());
    servers.retain(|entry| entry.name == server.to_string());
    servers
}

pub(super) async fn await_lost(server: Host) {
    run::until(&format!("{server} is lost"), DEADLINE, async || {
        entries(server)
            .await
            .last()
            .is_some_and(|entry| entry.health == Health::Lost)
    })
    .await;
}
