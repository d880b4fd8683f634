//! Masters whose disks are nearly full: what the cluster still takes.

use gabion_protocol::ErrorCode;
use gabion_protocol::messages::master::*;

use super::cluster::{leader, wait_for_leader};
use super::fake::*;
use crate::server::Running;
use gabion_raft::space::Level;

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

fn pretend(masters: &[Option<Running>], at: usize, level: Option<Level>) {
    let raft = masters[at].as_ref().unwrap().raft();
    raft.pretend_room(level);
}

#[test]
fn without_room_on_a_majority_only_what_frees_room_is_taken() {
    block_on(async {
        let cluster = Cluster::with_stable_leader();
        let masters: Vec<_> = cluster.start().await.into_iter().map(Some).collect();
        let mut client = cluster.client().await;
        let made = client.command(mkdir("/made"));
        let answer = client.peer.ask(&made).await.unwrap();
        client.run(mkdir("/other")).await.unwrap();
        let first = wait_for_leader(&masters).await;
        // Two of three, the leader not among them.
        pretend(&masters, (first + 1) % 3, Some(Level::Low));
        pretend(&masters, (first + 2) % 3, Some(Level::Spent));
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
        let stat = Request::Query {
            query: Query::Stat { path: path("/made") },
            freshness: Freshness::Linearizable,
        };
        client.peer.ask(&stat).await.unwrap();
        // One has room again: that is a majority, and nobody was restarted.
        pretend(&masters, (first + 2) % 3, None);
        until_mkdir(&mut client, true).await;
        stop(masters.into_iter().flatten()).await;
    });
}

#[test]
fn a_leader_without_room_lets_another_one_lead_and_nobody_notices() {
    block_on(async {
        let cluster = Cluster::with_stable_leader();
        let masters: Vec<_> = cluster.start().await.into_iter().map(Some).collect();
        let mut client = cluster.client().await;
        client.run(mkdir("/a")).await.unwrap();
        let first = wait_for_leader(&masters).await;
        pretend(&masters, first, Some(Level::Spent));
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
    });
}
