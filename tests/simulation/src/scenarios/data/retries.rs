//! How many attempts and chunks a small write needs when its chains fail.

use std::time::Duration;

use gabion_client::{Client, CreateOptions};
use gabion_simulated_kernel::{self as kernel, Host, Link, disk};

use super::steps::*;
use crate::data::{content, replicas};
use crate::faults::network::set_links;
use crate::{cluster, run, trace, workload};

/// Writes a file whose chunk comes from a pool.
async fn write_small_file(client: &Client) -> File {
    let (path, bytes) = (workload::path("/small"), content::random(100));
    let mut options = CreateOptions::default().replace(true);
    options.length_hint = Some(bytes.len() as u64);
    let mut writer = client.create(&path, options).await.expect("the masters answer");
    writer.write(&bytes).await.expect("the bytes fit the buffer");
    writer.finish().await.expect("the writer finds a working chain");
    File { path, bytes }
}

fn failed_attempts() -> u64 {
    trace::counted("write to a replica chain failed")
}

/// The writer's `wait` is shorter than the time after which a chain reports a hung disk.
pub(super) async fn an_impatient_writer_leaves_out_the_server_whose_disk_hangs() {
    let servers = form::<3>(&[]).await;
    let log = File::upload("/log", 100).await;
    for is_append in [false, true] {
        for hung in servers {
            let (client, before) = (
                connect(|config| config.wait = Duration::from_secs(3)).await,
                failed_attempts(),
            );
            let faults = disk::Faults {
                hangs_until: kernel::now() + DEADLINE,
                ..disk::Faults::default()
            };
            disk::set_faults(&cluster::dir(hung), faults);
            if is_append {
                let file = client.open_file(&log.path).await.expect("the file exists");
                file.append(content::random(100)).await.expect("two disks work");
            } else {
                write_small_file(&client).await;
            }
            let failures = failed_attempts() - before;
            assert!(failures <= 1, "the hung disk of {hung} has cost {failures} attempts");
            disk::set_faults(&cluster::dir(hung), disk::Faults::default());
            replicas::await_redundancy().await;
        }
    }
    assert!(failed_attempts() > 0, "no write has met a hung disk");
}

pub(super) async fn discarded_chunk_pools_do_not_grow() {
    let servers = form::<3>(&[]).await;
    let (client, writer) = (connect(|config| config.wait = DEADLINE).await, Host::current());
    let cut = Link {
        is_cut: true,
        ..Link::default()
    };
    set_links(&[writer], &servers, cut);
    let healing = async {
        run::until("ten attempts have failed", DEADLINE, async || failed_attempts() >= 10).await;
        set_links(&[writer], &servers, Link::default());
    };
    let (file, ()) = tokio::join!(write_small_file(&client), healing);
    // The masters number chunks consecutively, and this is the cluster's only file.
    let (allocated, attempts) = (file.chunks().await[0].counter, failed_attempts() + 1);
    assert!(
        allocated <= 4 * attempts,
        "{attempts} attempts have allocated {allocated} chunks"
    );
}
