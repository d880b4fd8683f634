//! Workloads and invariants for file data.
//!
//! | module | what it does | what must hold |
//! |---|---|---|
//! | [`files`] | uploads, edits and reads files | Acknowledged data is readable, and refused data never appears. |
//! | [`records`] | appends to one file from several hosts | Each record appears once, at the offset that its writer was given. |
//! | [`upkeep`] | drains, rebalances, scrubs, encodes and decodes | |
//! | [`replicas`] | compares the masters' rows with the disks | No needed replica or shard is dropped, and redundancy returns. |

pub(crate) mod content;
mod files;
mod progress;
pub(crate) mod records;
pub(crate) mod replicas;
mod upkeep;

use gabion_protocol::keys::Role;

use crate::cluster;
use crate::run::{self, Check, Phase};

/// Starts the workloads, and returns their final check.
pub(crate) async fn start() -> Check {
    replicas::audit();
    files::prepare().await;
    records::prepare().await;
    let upkeep = tokio::spawn(upkeep::run());
    let writers = ["writer1", "writer2", "writer3"].map(|name| cluster::add_client(name, write));
    Box::pin(async move {
        upkeep.await.expect("a panic ends the process");
        for writer in writers {
            cluster::finished(writer).await;
        }
        files::check().await;
        records::check().await;
        replicas::await_redundancy().await;
        files::check().await;
        records::check().await;
    })
}

async fn write() {
    // Only writers with the same key share chunks.
    let mut config = cluster::client_config(Role::Client, "writer");
    config.wait = progress::choose_wait();
    let client = cluster::connect(config).await;
    run::reach(Phase::Faults).await;
    tokio::join!(files::run(&client), records::run(&client));
}
