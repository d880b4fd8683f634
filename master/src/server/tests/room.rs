//! Masters whose disks are nearly full: what the cluster still takes.

use gabion_protocol::ErrorCode;
use gabion_protocol::config::Size;
use gabion_protocol::messages::master::*;
use gabion_simulated_kernel::disk::{self, Faults};

use super::cluster::{leader, wait_for_leader};
use super::fake::*;

const DISK_BYTES: u64 = 256 << 20;
/// With this much free space, a master is low but keeps its reserve.
const LOW: u64 = 16 << 20;
/// With this much free space, a master releases its reserve.
const FULL: u64 = 1 << 20;

/// Tries to make a directory until the answer is of the wanted kind; gives its error, if it is one.
async fn until_mkdir(client: &mut Client, taken: bool) -> Option<gabion_protocol::WireError> {
    let polling = Polling::until("the masters change their answer to mkdir");
    let mut number = 0;
    loop {
        number += 1;
        let done = client.run(mkdir(&format!("/try-{taken}-{number}"))).await;
        match done {
            Ok(_) if taken => return None,
            Err(error) if !taken => return Some(error),
            Err(error) => assert_eq!(error.code, ErrorCode::NoSpace, "{}", error.report()),
            Ok(_) => {}
        }
        polling.pause().await;
    }
}

fn with_small_disks() -> Cluster {
    let mut cluster = Cluster::of(3);
    for config in &mut cluster.configs {
        disk::mount(&config.dir, DISK_BYTES);
        config.reserve = Some(Size(8 << 20));
    }
    cluster
}

/// Lets another program fill the disk of the master at position `at`, except for `free_bytes`. `None` removes its files.
fn leave_free(cluster: &Cluster, at: usize, free_bytes: Option<u64>) {
    disk::set_faults(
        &cluster.configs[at].dir,
        Faults {
            free_bytes,
            ..Faults::default()
        },
    );
}

#[gabion_simulated_kernel::test]
async fn without_room_on_a_majority_only_what_frees_room_is_taken() {
    let cluster = with_small_disks();
    let masters: Vec<_> = cluster.start().await.into_iter().map(Some).collect();
    let mut client = cluster.client().await;
    let made = client.command(mkdir("/made"));
    let answer = client.peer.ask(&made).await.unwrap();
    client.run(mkdir("/other")).await.unwrap();
    let first = wait_for_leader(&masters).await;
    // Two of three, the leader not among them.
    leave_free(&cluster, (first + 1) % 3, Some(LOW));
    leave_free(&cluster, (first + 2) % 3, Some(FULL));
    let polling = Polling::until("the full master has released its reserve");
    while cluster.configs[(first + 2) % 3].dir.join("reserve").exists() {
        polling.pause().await;
    }
    let refused = until_mkdir(&mut client, false).await.unwrap();
    assert_eq!(
        (refused.code, refused.code.exit_code()),
        (ErrorCode::NoSpace, 9),
        "{}",
        refused.report()
    );
    let low = &cluster.configs[(first + 1) % 3];
    let report = refused.report();
    assert!(report.contains(&low.dir.display().to_string()), "{report}");
    assert!(report.contains(&format!("m{}", low.id)), "{report}");
    // What ran before is answered as before, and what frees room is done.
    assert_eq!(client.peer.ask(&made).await.unwrap(), answer);
    let remove = Op::Remove {
        path: path("/other"),
        recursive: false,
    };
    client.run(remove).await.unwrap();
    client.run(Op::Renew { uploads: vec![] }).await.unwrap();
    let mut server = FakeServer::register(&cluster, "one").await;
    server.beat().await.unwrap();
    let stat = Call::query(Query::Stat { path: path("/made") }, Freshness::Linearizable);
    client.peer.ask(&stat).await.unwrap();
    // One has room again: that is a majority, and nobody was restarted.
    leave_free(&cluster, (first + 2) % 3, None);
    until_mkdir(&mut client, true).await;
    stop(masters.into_iter().flatten()).await;
}

#[gabion_simulated_kernel::test]
async fn a_leader_without_room_lets_another_one_lead_and_nobody_notices() {
    let cluster = with_small_disks();
    let masters: Vec<_> = cluster.start().await.into_iter().map(Some).collect();
    let mut client = cluster.client().await;
    client.run(mkdir("/a")).await.unwrap();
    let first = wait_for_leader(&masters).await;
    leave_free(&cluster, first, Some(FULL));
    let polling = Polling::until("another master leads");
    for number in 0.. {
        // `run` goes where it is sent; an error would be seen here.
        client.run(mkdir(&format!("/during-{number}"))).await.unwrap();
        if leader(&masters).is_some_and(|now| now != first) {
            break;
        }
        polling.pause().await;
    }
    stop(masters.into_iter().flatten()).await;
}
