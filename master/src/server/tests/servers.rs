//! Chunkservers: who may be one, what is placed on them, what they are told.

use gabion_protocol::ErrorCode;
use gabion_protocol::config::Span;
use gabion_protocol::ids::*;
use gabion_protocol::keys::{Identity, Role, connection_key, unwrap_connection_key};
use gabion_protocol::messages::master::*;
use gabion_protocol::token::Mode;

use super::fake::*;

#[gabion_simulated_kernel::test]
async fn an_upload_without_servers_says_who_was_passed_over() {
    let mut cluster = Cluster::of(1);
    cluster.configs[0].timing.placement_wait = Span::from_millis(300);
    let masters = cluster.start().await;
    let mut client = cluster.client().await;
    let missing = client.run(open("/nowhere/f")).await.unwrap_err();
    assert_eq!(
        missing.code,
        ErrorCode::NotFound,
        "told at once, not after a wait: {missing}"
    );
    let mut one = FakeServer::register(&cluster, "one").await;
    let mut two = FakeServer::register(&cluster, "two").await;
    one.beat().await.unwrap();
    two.beat.load.bytes_free = 1000;
    let error = client.run(open("/f")).await.unwrap_err();
    assert_eq!(
        error.code,
        ErrorCode::TooFewServers,
        "one has never beaten: {}",
        error.report()
    );
    assert!(error.report().contains("two"), "{}", error.report());
    two.beat().await.unwrap();
    let error = client.run(open("/f")).await.unwrap_err();
    assert_eq!(error.code, ErrorCode::NoSpace, "{}", error.report());
    stop(masters).await;
}

#[gabion_simulated_kernel::test]
async fn a_waiting_upload_goes_on_when_servers_come_and_its_tokens_are_good() {
    let cluster = Cluster::of(1);
    let masters = cluster.start().await;
    let mut client = cluster.client().await;
    let command = client.command(open("/f"));
    // One attempt: it is woken by the second server's heartbeat, not by asking again.
    let asking = async { (client.peer.once(&command).await.unwrap(), client) };
    let starting = async {
        let mut servers = Vec::new();
        for name in ["one", "two"] {
            servers.push(FakeServer::register(&cluster, name).await.live());
        }
        servers
    };
    let ((upload, mut client), servers) = tokio::join!(asking, starting);
    let Response::Upload {
        chunks,
        servers: accesses,
        upload: ino,
        ..
    } = &upload
    else {
        panic!("{upload:?}");
    };
    assert_eq!(chunks[0].replicas.len(), 2);
    let (root, client_key) = (&cluster.root, client.peer.dialer.key.clone());
    for replica in &chunks[0].replicas {
        let access = accesses.iter().find(|access| access.server == replica.server).unwrap();
        let identity = Identity {
            role: Role::Chunkserver,
            id: access.name.clone(),
        };
        let key = root.key.identity_key(root.cluster, &identity);
        let grant = replica
            .token
            .check(replica.server, &key, Mode::Write, StateTime(0))
            .unwrap();
        assert_eq!((grant.chunk, grant.session), (chunks[0].chunk, client.session));
        let unwrapped = unwrap_connection_key(&client_key, &access.ticket, &access.wrapped_key);
        assert_eq!(unwrapped, connection_key(&key, &access.ticket));
    }
    let again = client.peer.ask(&command).await.unwrap();
    let Response::Upload { chunks: repeated, .. } = &again else {
        panic!("{again:?}");
    };
    assert_eq!(repeated[0].chunk, chunks[0].chunk, "a retry is granted nothing new");
    let more = client.run(Op::GrantChunks {
        upload: *ino,
        generation: UploadGeneration(1),
        placements: PlacementRequest {
            chunks: 2,
            avoid: Vec::new(),
        },
        abandoned: vec![chunks[0].chunk],
    });
    let Response::Chunks { chunks: more, .. } = more.await.unwrap() else {
        panic!("no chunks");
    };
    assert_eq!(more.len(), 2);
    servers.iter().for_each(|server| server.abort());
    stop(masters).await;
}

#[gabion_simulated_kernel::test]
async fn only_a_registered_directory_beats_and_only_for_itself() {
    let cluster = Cluster::of(1);
    let masters = cluster.start().await;
    let mut one = FakeServer::register(&cluster, "one").await;
    let answered = one.beat().await.unwrap();
    assert!(
        matches!(answered, Response::HeartbeatReply { epoch: Some(_), .. }),
        "{answered:?}"
    );
    let mut unknown = one.beat.clone();
    unknown.server = ServerId(99);
    assert_eq!(
        one.peer
            .once(&Call::Chunkserver(ChunkserverCall::Beat(unknown)))
            .await
            .unwrap_err()
            .code,
        ErrorCode::NotFound
    );
    let mut copy = one.beat.clone();
    copy.incarnation = Incarnation([9; 16]);
    let refused = one
        .peer
        .once(&Call::Chunkserver(ChunkserverCall::Beat(copy)))
        .await
        .unwrap_err();
    assert_eq!(refused.code, ErrorCode::StaleDirectory);
    let mut impostor = cluster.peer(Role::Chunkserver, "two");
    let refused = impostor
        .once(&Call::Chunkserver(ChunkserverCall::Beat(one.beat.clone())))
        .await
        .unwrap_err();
    assert_eq!(refused.code, ErrorCode::WrongRole);
    stop(masters).await;
}

/// Tokens for new chunks are signed without a look at their rows; these must not pass for new.
#[gabion_simulated_kernel::test]
async fn a_repeated_command_gets_no_fresh_tokens_for_a_chunk_that_was_given_up() {
    let cluster = Cluster::of(1);
    let masters = cluster.start().await;
    let mut client = cluster.client().await;
    let one = FakeServer::register(&cluster, "one").await.live();
    let two = FakeServer::register(&cluster, "two").await.live();
    let granted = |answer: Result<Response, _>| match answer {
        Ok(Response::Upload {
            upload,
            generation,
            chunks,
            ..
        }) => (
            Op::AbortUpload { upload, generation },
            chunks[0].replicas[0].token.grant.expires,
        ),
        other => panic!("{other:?}"),
    };
    let first = client.command(open("/f"));
    let (abort, _) = granted(client.peer.ask(&first).await);
    client.run(abort).await.unwrap();
    let fresh_expiry = async || granted(cluster.client().await.run(open("/g")).await).1;
    let kept_until = fresh_expiry().await;
    let polling = Polling::until("state time advances");
    while fresh_expiry().await == kept_until {
        polling.pause().await;
    }
    let (_, expires) = granted(client.peer.ask(&first).await);
    assert!(expires <= kept_until, "a token outlives its replica");
    [one, two].iter().for_each(|server| server.abort());
    stop(masters).await;
}

#[gabion_simulated_kernel::test]
async fn copies_of_a_given_up_upload_are_dropped_once_their_tokens_have_expired() {
    let mut cluster = Cluster::of(1);
    cluster.configs[0].timing.token = Span(SECOND);
    let masters = cluster.start().await;
    let mut client = cluster.client().await;
    let mut one = FakeServer::register(&cluster, "one").await;
    let mut two = FakeServer::register(&cluster, "two").await;
    one.beat().await.unwrap();
    two.beat().await.unwrap();
    let Response::Upload {
        upload,
        generation,
        chunks,
        ..
    } = client.run(open("/f")).await.unwrap()
    else {
        panic!("no upload");
    };
    let chunk = chunks[0].chunk;
    let expires = chunks[0].replicas[0].token.grant.expires;
    client.run(Op::AbortUpload { upload, generation }).await.unwrap();
    let polling = Polling::until("the replica is dropped");
    let order = loop {
        let Response::HeartbeatReply { orders, .. } = one.beat().await.unwrap() else {
            panic!("no answer");
        };
        match orders.first() {
            Some(order) => break order.clone(),
            None => polling.pause().await,
        }
    };
    // The time in a reply is read before its orders, so only the next reply is known to be as recent as they are.
    let Response::HeartbeatReply { now, .. } = one.beat().await.unwrap() else {
        panic!("no answer");
    };
    assert!(now >= expires, "an order under a valid token");
    let Order::Drop {
        chunk: dropped,
        replica,
    } = order
    else {
        panic!("not a drop: {order:?}");
    };
    assert_eq!(dropped, chunk);
    one.beat.done = vec![OrderResult::Dropped { chunk, replica }];
    let Response::HeartbeatReply { orders, .. } = one.beat().await.unwrap() else {
        panic!("no answer");
    };
    assert!(orders.is_empty(), "what is done is noted before the answer");
    let row = Call::query(Query::Chunk { chunk }, Freshness::Linearizable);
    let Response::Chunk(info) = client.peer.ask(&row).await.unwrap() else {
        panic!("no chunk");
    };
    assert_eq!(info.replicas.len(), 1, "the other replica is still there");
    stop(masters).await;
}

/// A second process under a name in use, or an empty directory below a disk that was not mounted: the name goes to another
/// directory only when the one that has it is silent, and back in the same way.
#[gabion_simulated_kernel::test]
async fn a_name_goes_to_another_directory_only_while_its_server_is_silent() {
    let mut cluster = Cluster::of(1);
    let masters = cluster.start().await;
    let mut one = FakeServer::register(&cluster, "one").await;
    // The only chunkserver of a cluster is never replaced without an operator.
    FakeServer::register(&cluster, "two").await;
    let address = one.address.clone();
    let register = |server, incarnation| {
        Call::Chunkserver(ChunkserverCall::Register(Registration {
            server,
            incarnation,
            boot: 2,
            address: address.clone(),
            rack: String::new(),
        }))
    };
    one.beat().await.unwrap();
    let mut other = cluster.peer(Role::Chunkserver, "one");
    let empty = register(None, Incarnation([9; 16]));
    let refused = other.once(&empty).await.unwrap_err();
    assert_eq!(refused.code, ErrorCode::Conflict, "{}", refused.report());
    // So far the server could not become suspect. From here on it can.
    stop(masters).await;
    cluster.configs[0].timing.suspect = Span::from_millis(1100);
    let masters = cluster.start().await;
    one.beat().await.unwrap();
    let Response::Registered { server } = other.ask(&empty).await.unwrap() else {
        panic!("not registered");
    };
    let old = one.beat.server;
    assert_ne!(server, old);
    assert_eq!(one.beat().await.unwrap_err().code, ErrorCode::StaleDirectory);
    let back = register(Some(old), one.beat.incarnation);
    assert_eq!(one.peer.ask(&back).await.unwrap(), Response::Registered { server: old });
    one.beat().await.unwrap();
    stop(masters).await;
}
