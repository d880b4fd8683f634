//! Commands that a client sends together.

use gabion_protocol::error::ErrorCode;
use gabion_protocol::messages::master::*;

use super::fake::*;
use super::merges::stat;

/// The commands of `ops`, as one request.
fn together(client: &mut Client, ops: Vec<Op>) -> Call {
    let commands = ops.into_iter().map(|op| client.command(op).commands()[0].clone());
    Call::Commands(commands.collect())
}

#[gabion_simulated_kernel::test]
async fn each_command_of_a_request_is_carried_out_or_refused_by_itself_and_once() {
    let cluster = Cluster::of(3);
    let _masters = cluster.start().await;
    let mut client = cluster.client().await;
    client.run(mkdir("/taken")).await.unwrap();
    let paths = ["/one", "/taken", "/no/such", "/two"];
    let request = together(&mut client, paths.map(mkdir).to_vec());
    // Whoever does not lead tries nothing and says who does.
    let mut elsewhere = cluster.client().await;
    elsewhere.peer.at = (client.peer.at + 1) % 3;
    elsewhere.peer.redirect(&request).await;
    let mut first = None;
    for _ in 0..2 {
        let Response::Answers(answers) = client.peer.ask(&request).await.unwrap() else {
            panic!("another answer");
        };
        let codes = answers
            .iter()
            .map(|answer| answer.as_ref().err().map(|error| error.code));
        let expected = [None, Some(ErrorCode::Exists), Some(ErrorCode::NotFound), None];
        assert_eq!(codes.collect::<Vec<_>>(), expected);
        // Sent again, they get the answers that they have got.
        assert_eq!(*first.get_or_insert_with(|| answers.clone()), answers);
    }
    stat(&mut client, "/one").await;
    stat(&mut client, "/two").await;
}

#[gabion_simulated_kernel::test]
async fn what_cannot_go_together_is_refused_before_anything_is_done() {
    let cluster = Cluster::of(1);
    let _masters = cluster.start().await;
    let mut client = cluster.client().await;
    let many = (0..65).map(|number| mkdir(&format!("/d{number}")));
    let many = together(&mut client, many.collect());
    let allocating = together(&mut client, vec![mkdir("/d0"), open("/file")]);
    for request in [many, allocating] {
        let refused = client.peer.ask(&request).await.unwrap_err();
        assert_eq!(refused.code, ErrorCode::InvalidArgument, "{refused}");
    }
    let query = Query::Stat { path: path("/d0") };
    let freshness = Freshness::Linearizable;
    let absent = client.peer.ask(&Call::query(query, freshness)).await.unwrap_err();
    assert_eq!(absent.code, ErrorCode::NotFound);
}
