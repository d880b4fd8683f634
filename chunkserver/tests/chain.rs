//! Chains of chunkservers over real sockets: writes, reads, refusals, and servers that die or hang in the middle.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::BTreeMap;
use std::time::Duration;

use crate::common::cluster::*;
use crate::common::{chunk, content, data_file};
use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use gabion_protocol::checksum::{block_crcs, crc};
use gabion_protocol::frame::Kind;
use gabion_protocol::keys::{Key, Role};
use gabion_protocol::limits::PUT_CHUNKS_MAX;
use gabion_protocol::messages::data::{FromServer, ReplicaCheck, Request, Response, SmallChunk, ToServer, WriteSpec};
use gabion_protocol::messages::decode;
use gabion_protocol::messages::master::{AppendBatch, AppendCommand, Order, OrderResult, RecordPosition, SignedAppend};
use gabion_protocol::net::{Connection, Incoming};
use gabion_protocol::token::{Mode, Token};
use gabion_protocol::{
    Action, Epoch, ErrorCode, Generation, Ino, MasterId, RequestId, ServerId, SessionId, StateTime, UploadGeneration,
    WireError,
};
use tokio::task::JoinHandle;

const MIB: usize = 1 << 20;

fn sealed(bytes: &Bytes) -> FromServer {
    FromServer::Sealed {
        length: bytes.len() as u64,
        crc: crc(bytes),
    }
}

#[gabion_simulated_kernel::test]
async fn what_is_written_down_a_chain_is_on_every_server() {
    let cluster = TestCluster::start(3).await;
    let head = cluster.connect(0).await;
    for (counter, len) in [(1, 1), (2, 65_537), (3, 9 * MIB + 12_345)] {
        let bytes = content(counter, len);
        assert_eq!(write_chunk(&head, cluster.spec(counter), &bytes).await, sealed(&bytes));
        for (n, node) in cluster.nodes.iter().enumerate() {
            assert_eq!(
                std::fs::read(data_file(&node.dir, counter)).ok(),
                (len >= MIB).then(|| bytes.to_vec()),
                "on disk before the answer"
            );
            let connection = cluster.connect(n).await;
            assert_eq!(read_chunk(&connection, counter, node.number).await.unwrap(), bytes);
            let verify = Request::Verify {
                token: token(chunk(counter), node.number, Mode::Read),
            };
            let (verdict, _) = ask(&connection, &verify, Bytes::new()).await.unwrap();
            let good = ReplicaCheck::Good {
                length: len as u64,
                crc: crc(&bytes),
            };
            assert_eq!(verdict, Response::Verified(good));
        }
    }
    let again = Writer::open(&head, cluster.spec(3)).await.err().unwrap();
    assert_eq!(again.code, ErrorCode::Fenced, "a sealed chunk is never written again");
}

#[gabion_simulated_kernel::test]
async fn a_small_chunk_is_one_request_and_may_be_repeated() {
    let cluster = TestCluster::start(3).await;
    let head = cluster.connect(0).await;
    let bytes = content(1, 100_000);
    let put = Request::PutSmall {
        spec: cluster.spec(1),
        crcs: block_crcs(&bytes),
    };
    for _ in 0..2 {
        let (response, _) = ask(&head, &put, bytes.clone()).await.unwrap();
        let sealed = Response::Sealed {
            length: 100_000,
            crc: crc(&bytes),
        };
        assert_eq!(response, sealed);
    }
    for n in 0..3 {
        let connection = cluster.connect(n).await;
        assert_eq!(read_chunk(&connection, 1, n as u32 + 1).await.unwrap(), bytes);
    }
    let mut crcs = block_crcs(&bytes);
    crcs[1] ^= 1;
    let wrong = Request::PutSmall {
        spec: cluster.spec(2),
        crcs,
    };
    assert_eq!(
        ask(&head, &wrong, bytes).await.unwrap_err().code,
        ErrorCode::ChecksumMismatch
    );
    assert_eq!(cluster.nodes[0].store.load().chunks, 1, "nothing of it was stored");
}

#[gabion_simulated_kernel::test]
async fn small_chunks_of_one_request_are_stored_or_refused_each_by_itself() {
    let cluster = TestCluster::start(3).await;
    let head = cluster.connect(0).await;
    let bytes: Vec<Bytes> = (1..=9).map(|n| content(n, 70_000 + n as usize)).collect();
    let mut chunks: Vec<SmallChunk> = (1..)
        .zip(&bytes)
        .map(|(counter, bytes)| SmallChunk {
            spec: cluster.spec(counter),
            length: bytes.len() as u32,
            crcs: block_crcs(bytes),
        })
        .collect();
    // One does not have its bytes, and one may not be written.
    chunks[2].crcs[1] ^= 1;
    chunks[5].spec.chain[0].token = token(chunk(6), 1, Mode::Read);
    let payload = Bytes::from(bytes.concat());
    for _ in 0..2 {
        let (response, _) = ask(&head, &Request::PutEach(chunks.clone()), payload.clone())
            .await
            .unwrap();
        let Response::SealedEach(each) = response else {
            panic!("{response:?}");
        };
        assert_eq!(each.len(), bytes.len());
        for (at, (one, bytes)) in each.into_iter().zip(&bytes).enumerate() {
            match at {
                2 => assert_eq!(one.unwrap_err().code, ErrorCode::ChecksumMismatch),
                5 => assert_eq!(one.unwrap_err().code, ErrorCode::BadToken),
                _ => assert_eq!(one.unwrap(), (bytes.len() as u64, crc(bytes))),
            }
        }
    }
    for n in 0..3 {
        let connection = cluster.connect(n).await;
        for (at, bytes) in bytes.iter().enumerate().filter(|(at, _)| ![2, 5].contains(at)) {
            let read = read_chunk(&connection, at as u64 + 1, n as u32 + 1).await;
            assert_eq!(read.unwrap(), *bytes, "on every server of the chain");
        }
        assert_eq!(cluster.nodes[n].store.load().chunks, 7);
    }
    // Another chain, and bytes of which nobody says what they are.
    chunks[1].spec.chain.pop();
    let two_chains = ask(&head, &Request::PutEach(chunks[..2].to_vec()), payload.slice(..140_003)).await;
    let too_long = ask(&head, &Request::PutEach(chunks[..1].to_vec()), payload).await;
    for refused in [two_chains, too_long] {
        assert_eq!(refused.unwrap_err().code, ErrorCode::InvalidArgument);
    }
}

/// A record of a length of its own, so that blocks end within records and several chunks fill up.
fn record(number: u64) -> Bytes {
    content(number, 1 + number as usize * 997 % 9000)
}

/// Brings a record to the head of a chain; its CRC may be wrong.
async fn append(
    cluster: &TestCluster,
    head: &Connection,
    number: u64,
    is_wrong: bool,
) -> Result<RecordPosition, WireError> {
    let bytes = record(number);
    let mut crcs = block_crcs(&bytes);
    crcs[0] ^= u32::from(is_wrong);
    let order = AppendCommand {
        writer: identity(Role::Client, "tester"),
        request: RequestId {
            session: SessionId {
                opened: StateTime(5),
                random: 6,
            },
            sequence: number,
        },
        answered_below: 1,
        file: Ino(9),
        lease: None,
        length: bytes.len() as u64,
        crc: crc(&bytes),
    };
    let put = Request::PutShared {
        spec: cluster.spec(number),
        crcs,
        stock: Ino(100 + number),
        stock_generation: UploadGeneration(1),
        order: SignedAppend::sign(order, &Key::from_bytes([1; 32])),
    };
    match ask(head, &put, bytes).await?.0 {
        Response::Appended { place, .. } => Ok(place),
        other => panic!("{other:?}"),
    }
}

#[gabion_simulated_kernel::test]
async fn records_of_different_keys_never_share_a_chunk() {
    let cluster = TestCluster::start(3).await;
    let head = &cluster.nodes[0];
    let connect = |number: usize| connect_as(["ann", "bob"][number % 2], &head.address, head.number);
    let connections = join_all((1..=60).map(connect)).await;
    let writers = (1..).zip(&connections);
    let writers = writers.map(|(number, head)| append(&cluster, head.as_ref().unwrap(), number, false));
    assert!(join_all(writers).await.iter().all(Result::is_ok));
    let carried = cluster.master.script.lock().carried.clone();
    assert!(carried.len() < 60, "no records were batched");
    for AppendBatch { records, .. } in carried {
        let keys: Vec<_> = records
            .iter()
            .map(|order| order.unverified().request.sequence % 2)
            .collect();
        assert!(keys.iter().all(|key| *key == keys[0]), "{keys:?}");
    }
}

#[gabion_simulated_kernel::test]
async fn records_of_several_writers_share_chunks() {
    const RECORDS: u64 = 60;
    let cluster = TestCluster::start(3).await;
    let is_wrong = |number: &u64| number % 20 == 7;
    // The writers connect first, so that their records arrive together.
    let connections = join_all((0..RECORDS).map(|_| cluster.connect(0))).await;
    let writers = (1..)
        .zip(&connections)
        .map(|(number, head)| append(&cluster, head, number, is_wrong(&number)));
    let mut places = BTreeMap::new();
    for (answer, number) in join_all(writers).await.into_iter().zip(1..) {
        match answer {
            Err(error) if is_wrong(&number) => assert_eq!(error.code, ErrorCode::ChecksumMismatch),
            answer => assert_eq!(places.insert(number, answer.unwrap().offset), None),
        }
    }
    let carried = cluster.master.script.lock().carried.clone();
    assert!(carried.len() < RECORDS as usize / 2, "{} groups", carried.len());
    let mut offset = 0;
    for AppendBatch { chunk, records } in carried {
        let numbers: Vec<_> = records
            .iter()
            .map(|order| order.unverified().request.sequence)
            .collect();
        assert_eq!(
            chunk.seal.chunk.counter, numbers[0],
            "the chunk that the first one brought"
        );
        assert_eq!(chunk.stock.0, 100 + numbers[0]);
        let whole: Vec<u8> = numbers.iter().flat_map(|number| record(*number)).collect();
        assert_eq!((chunk.seal.length, chunk.seal.crc), (whole.len() as u64, crc(&whole)));
        for (n, node) in cluster.nodes.iter().enumerate() {
            let connection = cluster.connect(n).await;
            assert_eq!(read_chunk(&connection, numbers[0], node.number).await.unwrap(), whole);
        }
        for number in numbers {
            assert_eq!(
                places.remove(&number),
                Some(offset),
                "record {number} is where its writer was answered"
            );
            offset += record(number).len() as u64;
        }
    }
    assert!(places.is_empty(), "appended and not carried: {places:?}");
}

#[gabion_simulated_kernel::test]
async fn a_chunk_that_cannot_be_written_costs_others_nothing_but_another_try() {
    let cluster = TestCluster::start(2).await;
    let bytes = content(1, 10);
    let connections = join_all((0..5).map(|_| cluster.connect(0))).await;
    // Who goes with whom is up to the moment: the third goes alone, with another's chunk, or others go with its own.
    for first in (0..100).map(|round| 1 + round * 10) {
        let is_written = write_chunk(&cluster.connect(0).await, cluster.spec(first), &bytes).await;
        assert_eq!(is_written, sealed(&bytes));
        let writers = [first + 1, first + 2, first, first + 3, first + 4];
        let appends = writers.into_iter().zip(&connections);
        let answer = join_all(appends.map(|(number, head)| append(&cluster, head, number, false))).await;
        let mut others = 0;
        for (number, answer) in writers.into_iter().zip(answer) {
            let Err(error) = answer else { continue };
            assert_eq!(error.code, ErrorCode::Fenced, "{error}");
            if number != first {
                append(&cluster, &connections[0], number + 4, false).await.unwrap();
                others += 1;
            }
        }
        if others > 0 {
            return;
        }
    }
    panic!("nobody went with a chunk that was sealed already");
}

#[gabion_simulated_kernel::test]
async fn a_packet_with_a_wrong_checksum_ends_the_stream_and_is_not_stored() {
    let cluster = TestCluster::start(2).await;
    let head = cluster.connect(0).await;
    let mut writer = Writer::open(&head, cluster.spec(1)).await.unwrap();
    let bytes = content(1, MIB);
    let mut crcs = block_crcs(&bytes);
    crcs[3] ^= 1;
    writer.packet(&bytes, crcs).await.unwrap();
    let FromServer::Failed { hop: 0, error } = writer.end().await else {
        panic!()
    };
    assert_eq!(error.code, ErrorCode::ChecksumMismatch);
    assert_eq!(read_chunk(&head, 1, 1).await.unwrap_err().code, ErrorCode::Missing);
    let mut writer = Writer::open(&head, cluster.spec(2)).await.unwrap();
    writer.send(&bytes).await.unwrap();
    let FromServer::Failed { hop: 0, error } = writer.seal(MIB as u64, 1).await else {
        panic!()
    };
    assert_eq!(error.code, ErrorCode::ChecksumMismatch, "a seal with another CRC");
}

#[gabion_simulated_kernel::test]
async fn a_window_is_a_limit() {
    let cluster = TestCluster::start(1).await;
    let head = cluster.connect(0).await;
    let mut writer = Writer::open(&head, cluster.spec(1)).await.unwrap();
    assert!(writer.window >= MIB as u64);
    let bytes = content(1, 4 * MIB);
    let crcs = block_crcs(&bytes);
    for _ in 0..16 {
        // The largest frames there are, without waiting for acks.
        if writer.packet(&bytes, crcs.clone()).await.is_err() {
            break;
        }
    }
    let ended = tokio::time::timeout(Duration::from_secs(10), writer.end()).await;
    if let Ok(message) = ended {
        assert!(matches!(message, FromServer::Failed { .. }), "{message:?}");
    }
    // The connection and its other streams go on.
    let bytes = content(2, 3 * MIB);
    assert_eq!(write_chunk(&head, cluster.spec(2), &bytes).await, sealed(&bytes));
}

#[gabion_simulated_kernel::test]
async fn rights_are_checked_before_any_io() {
    let cluster = TestCluster::start(2).await;
    let head = cluster.connect(0).await;
    let good = grant(chunk(1), 1, Mode::Write);
    let sign = |grant| Token::sign(grant, &server_key(1));
    let mut wrong = Vec::new();
    wrong.push(("another server's key", Token::sign(good, &server_key(2))));
    let mut other = good;
    other.server = ServerId(2);
    wrong.push(("another server", sign(other)));
    other = good;
    other.chunk = chunk(2);
    wrong.push(("another chunk", sign(other)));
    other = good;
    other.mode = Mode::Read;
    wrong.push(("another mode", sign(other)));
    other = good;
    other.expires = StateTime(5);
    wrong.push(("expired", sign(other)));
    other = good;
    other.generation = Generation(2);
    wrong.push(("another generation", sign(other)));
    for (what, token) in wrong {
        let mut spec = cluster.spec(1);
        spec.chain[0].token = token;
        let error = Writer::open(&head, spec.clone()).await.err().unwrap();
        assert_eq!(error.code, ErrorCode::BadToken, "{what}");
        let bytes = content(1, 10);
        let put = Request::PutSmall {
            spec,
            crcs: block_crcs(&bytes),
        };
        assert_eq!(
            ask(&head, &put, bytes).await.unwrap_err().code,
            ErrorCode::BadToken,
            "{what}"
        );
    }
    let read = Request::Read {
        token: token(chunk(1), 1, Mode::Write),
        offset: 0,
        length: 1,
    };
    assert_eq!(
        ask(&head, &read, Bytes::new()).await.unwrap_err().code,
        ErrorCode::BadToken
    );
    assert!(!data_file(&cluster.nodes[0].dir, 1).exists());
    assert_eq!(cluster.nodes[0].store.load().chunks, 0);
    // The head's token is good, the next hop's is not: the error comes up with the server's number.
    let mut spec = cluster.spec(3);
    spec.chain[1].token = spec.chain[0].token;
    let error = Writer::open(&head, spec).await.err().unwrap();
    assert_eq!(
        (error.code, error.tried[0].what.as_str()),
        (ErrorCode::BadToken, "chunkserver number 2")
    );
}

#[gabion_simulated_kernel::test]
async fn strangers_are_not_admitted() {
    let cluster = TestCluster::start(1).await;
    let address = &cluster.nodes[0].address;
    let error = connect(address, 2).await.unwrap_err();
    assert!(
        matches!(error.code, ErrorCode::Unreachable | ErrorCode::BadToken),
        "another server's ticket: {error}"
    );
}

#[gabion_simulated_kernel::test]
async fn a_server_that_dies_in_the_middle_is_named() {
    let mut cluster = TestCluster::start(3).await;
    let head = cluster.connect(0).await;
    let mut writer = Writer::open(&head, cluster.spec(1)).await.unwrap();
    writer.send(&content(1, 2 * MIB)).await.unwrap();
    cluster.nodes[1].kill();
    let failed = match writer.send(&content(1, 30 * MIB)).await {
        Err(failed) => failed,
        Ok(()) => writer.end().await,
    };
    assert!(matches!(failed, FromServer::Failed { hop: 1, .. }), "{failed:?}");
    // The head lives, and what it has is still open.
    let bytes = content(2, 2 * MIB);
    let mut alone = cluster.spec(2);
    alone.chain.truncate(1);
    assert_eq!(write_chunk(&head, alone, &bytes).await, sealed(&bytes));
    assert_eq!(read_chunk(&head, 1, 1).await.unwrap_err().code, ErrorCode::Missing);
    let mut spec = cluster.spec(3);
    spec.chain.remove(2);
    let error = Writer::open(&head, spec).await.err().unwrap();
    assert_eq!(error.tried.last().unwrap().what, "chunkserver number 2");
}

#[gabion_simulated_kernel::test]
async fn a_server_probes_another_for_writers_only() {
    let cluster = TestCluster::start(2).await;
    let head = cluster.connect(0).await;
    // The port is bound but does not listen, so it refuses connections.
    let closed = tokio::net::TcpSocket::new_v4().unwrap();
    closed.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let address = closed.local_addr().unwrap().to_string();
    cluster.master.script.lock().addresses.insert(ServerId(3), address);
    let probe = async |mode, server| {
        let (token, server) = (token(chunk(1), 1, mode), ServerId(server));
        ask(&head, &Request::ProbePeer { token, server }, Bytes::new()).await
    };
    assert_eq!(probe(Mode::Write, 2).await.unwrap().0, Response::Alive);
    assert_eq!(probe(Mode::Read, 2).await.unwrap_err().code, ErrorCode::BadToken);
    let error = probe(Mode::Write, 3).await.unwrap_err();
    assert_eq!(
        (error.code, error.action, error.tried.len()),
        (ErrorCode::Unreachable, Action::Refresh, 0)
    );
}

/// All of them reach the second server over one connection, whose share of the memory must not limit them.
#[gabion_simulated_kernel::test]
async fn streams_from_several_connections_get_equal_windows() {
    let cluster = TestCluster::start(2).await;
    let mut writers = Vec::new();
    for counter in 1..=4 {
        writers.push(
            Writer::open(&cluster.connect(0).await, cluster.spec(counter))
                .await
                .unwrap(),
        );
    }
    let windows: Vec<_> = writers.iter().map(|writer| writer.window).collect();
    assert!(windows[0] > MIB as u64 && windows == [windows[0]; 4], "{windows:?}");
}

/// A server of the chain that the test plays itself. Returns its address, and the first connection that it gets.
async fn played_server(cluster: &TestCluster, number: u32) -> (String, JoinHandle<(Connection, Incoming)>) {
    use gabion_protocol::keys::{Role, connection_key};
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    cluster
        .master
        .script
        .lock()
        .addresses
        .insert(ServerId(number), address.clone());
    let acceptor = gabion_protocol::net::Acceptor {
        cluster: root().cluster,
        identity: identity(Role::Chunkserver, &format!("c{number}")),
        boot: 1,
        incarnation: gabion_protocol::Incarnation::random(),
        admit: std::sync::Arc::new(move |hello: &gabion_protocol::hello::Hello| {
            Ok(connection_key(&server_key(number), hello.ticket.as_ref().unwrap()))
        }),
        check: None,
        tls: gabion_protocol::net::TlsPolicy::default(),
    };
    let accepted = tokio::spawn(async move {
        let (socket, _) = listener.accept().await.unwrap();
        gabion_protocol::net::accept(socket, &acceptor).await.unwrap()
    });
    (address, accepted)
}

/// The next server answers nothing until it has all chunks, as if it hung.
#[gabion_simulated_kernel::test]
async fn small_chunks_of_many_clients_share_requests_and_do_not_wait_for_one_that_hangs() {
    const CLIENTS: u64 = 60;
    let cluster = TestCluster::start(1).await;
    let (next_address, accepted) = played_server(&cluster, 2).await;
    let bytes = |counter: u64| content(counter, 100 + counter as usize);
    let connections = join_all((0..CLIENTS).map(|_| cluster.connect(0))).await;
    let mut writers = (1..).zip(connections).map(|(counter, connection)| {
        // Any two of the long addresses are too much for a message.
        let repeats = if (10..13).contains(&counter) { 10_000 } else { 1 };
        let chain = [(1, cluster.nodes[0].address.clone()), (2, next_address.repeat(repeats))];
        let (spec, crcs) = (spec(counter, &chain), block_crcs(&bytes(counter)));
        tokio::spawn(async move { ask(&connection, &Request::PutSmall { spec, crcs }, bytes(counter)).await })
    });
    let mut asking: Vec<_> = writers.next().into_iter().collect();
    let (connection, mut incoming) = accepted.await.unwrap();
    let stored = |spec: &WriteSpec| match spec.chunk.counter {
        7 => Err(WireError::new(ErrorCode::NoSpace, "this one alone")),
        counter => Ok((bytes(counter).len() as u64, crc(&bytes(counter)))),
    };
    let (mut answers, mut received) = (Vec::new(), 0);
    while received < CLIENTS {
        let frame = incoming.recv().await.unwrap();
        let answer = match decode(&frame.message).unwrap() {
            Request::PutSmall { spec, .. } => {
                received += 1;
                stored(&spec).map(|(length, crc)| Response::Sealed { length, crc })
            }
            Request::PutEach(chunks) => {
                assert!(chunks.len() <= PUT_CHUNKS_MAX);
                received += chunks.len() as u64;
                Ok(Response::SealedEach(
                    chunks.iter().map(|one| stored(&one.spec)).collect(),
                ))
            }
            other => panic!("{other:?}"),
        };
        answers.push((frame.stream, answer));
        // All others come while two batches are under way.
        asking.extend(writers.by_ref().take(if received == 1 { 1 } else { usize::MAX }));
    }
    assert!(answers.len() < CLIENTS as usize / 2, "{} requests", answers.len());
    for (stream, answer) in answers {
        let sent = connection.answer(Kind::DataResponse, stream, &answer, Bytes::new());
        sent.await.unwrap();
    }
    let reader = cluster.connect(0).await;
    for (counter, answer) in (1..).zip(join_all(asking).await) {
        let (answer, bytes) = (answer.unwrap(), bytes(counter));
        if counter == 7 {
            assert_eq!(answer.unwrap_err().code, ErrorCode::NoSpace);
            continue;
        }
        let (length, crc) = (bytes.len() as u64, crc(&bytes));
        assert_eq!(answer.unwrap().0, Response::Sealed { length, crc });
        assert_eq!(read_chunk(&reader, counter, 1).await.unwrap(), bytes);
    }
}

/// All of them reach the second server over one connection, with more bytes than a client's may hold.
#[gabion_simulated_kernel::test]
async fn small_chunks_that_the_first_server_takes_find_room_on_the_second() {
    const CLIENTS: u64 = 96;
    let cluster = TestCluster::start(2).await;
    let (last_address, accepted) = played_server(&cluster, 3).await;
    let address = |node: usize| cluster.nodes[node].address.clone();
    let chain = [(1, address(0)), (2, address(1)), (3, last_address)];
    let bytes = content(1, 128 << 10);
    let connections = join_all((0..CLIENTS).map(|_| cluster.connect(0))).await;
    let ask_for = async |(counter, connection)| {
        let (spec, crcs) = (spec(counter, &chain), block_crcs(&bytes));
        ask(&connection, &Request::PutSmall { spec, crcs }, bytes.clone()).await
    };
    let mut asking: FuturesUnordered<_> = (1..).zip(connections).map(ask_for).collect();
    // The last server answers nothing, so that no memory is freed.
    let all_arrive = async {
        let (_connection, mut incoming) = accepted.await.unwrap();
        let mut missing = CLIENTS as usize * bytes.len();
        while missing > 0 {
            missing -= incoming.recv().await.unwrap().payload.len();
        }
    };
    tokio::select! {
        biased;
        () = all_arrive => {}
        refused = asking.next() => panic!("{refused:?}"),
    }
}

/// A server of the chain that accepts a stream and then neither reads nor answers.
async fn mute_server(cluster: &TestCluster, number: u32) -> String {
    let (address, accepted) = played_server(cluster, number).await;
    tokio::spawn(async move {
        let (connection, mut incoming) = accepted.await.unwrap();
        let open = incoming.recv().await.unwrap();
        let answer: gabion_protocol::messages::Answer<Response> = Ok(Response::Opened { window_bytes: 4 << 20 });
        connection
            .answer(Kind::DataResponse, open.stream, &answer, Bytes::new())
            .await
            .unwrap();
        // Holds everything and reads nothing.
        std::future::pending::<()>().await;
        drop((connection, incoming));
    });
    address
}

#[gabion_simulated_kernel::test]
async fn a_server_that_hangs_stalls_its_stream_only_and_is_visible() {
    let cluster = TestCluster::start(1).await;
    let address = mute_server(&cluster, 2).await;
    let head = cluster.connect(0).await;
    let own = cluster.nodes[0].address.clone();
    let stalled_spec = spec(1, &[(1, own.clone()), (2, address)]);
    let mut stalled = Writer::open(&head, stalled_spec).await.unwrap();
    let bytes = content(1, stalled.window as usize);
    stalled.send(&bytes).await.unwrap();
    // The head tells how far it is itself, so that the writer sees who hangs.
    while stalled.acked[0] < stalled.sent {
        assert!(matches!(stalled.receive().await, Some(FromServer::Ack { .. })));
    }
    assert_eq!(stalled.acked, [stalled.sent, 0]);
    let other = content(2, 5 * MIB);
    assert_eq!(write_chunk(&head, spec(2, &[(1, own)]), &other).await, sealed(&other));
    let (alive, _) = ask(&head, &Request::Probe, Bytes::new()).await.unwrap();
    assert_eq!(alive, Response::Alive);
    // Giving up frees the chunk for a new attempt.
    stalled
        .stream
        .send(Kind::ToServer, &ToServer::Abort, Bytes::new())
        .await
        .unwrap();
    let again = spec(1, &[(1, cluster.nodes[0].address.clone())]);
    let deadline = tokio::time::Instant::now() + HANG_TIMEOUT;
    let reopened = loop {
        match Writer::open(&head, again.clone()).await {
            Ok(writer) => break writer,
            Err(error) => assert_eq!(error.code, ErrorCode::Busy),
        }
        assert!(tokio::time::Instant::now() < deadline);
        tokio::time::sleep(Duration::from_millis(20)).await;
    };
    assert_eq!(reopened.sent, 0);
}

#[gabion_simulated_kernel::test]
async fn orders_are_obeyed_from_the_highest_epoch_only_and_confirmed() {
    let cluster = TestCluster::start(1).await;
    let head = cluster.connect(0).await;
    for counter in [1, 2] {
        let bytes = content(counter, 2 * MIB);
        assert_eq!(write_chunk(&head, cluster.spec(counter), &bytes).await, sealed(&bytes));
    }
    let drop = |counter| {
        let replica = grant(chunk(counter), 1, Mode::Write).replica;
        (
            Order::Drop {
                chunk: chunk(counter),
                replica,
            },
            OrderResult::Dropped {
                chunk: chunk(counter),
                replica,
            },
        )
    };
    let (order, done) = drop(1);
    let script = &cluster.master.script;
    script.lock().orders.insert(ServerId(1), vec![order]);
    until("the drop is confirmed", || script.lock().done.contains(&done)).await;
    assert!(!data_file(&cluster.nodes[0].dir, 1).exists());
    // A master of an older term is no leader any more, whatever it believes.
    let (order, done) = drop(2);
    let heartbeats = {
        let mut script = script.lock();
        script.epoch = Some(Epoch {
            term: 4,
            leader: MasterId(9),
        });
        script.orders.insert(ServerId(1), vec![order]);
        script.heartbeats
    };
    until("more heartbeats", || script.lock().heartbeats > heartbeats + 3).await;
    assert!(!script.lock().done.contains(&done));
    assert!(data_file(&cluster.nodes[0].dir, 2).exists());
    assert_eq!(
        cluster.nodes[0].store.epoch().await.unwrap().term,
        5,
        "remembered on disk"
    );
}

#[gabion_simulated_kernel::test]
async fn damage_is_reported_and_the_replica_not_served_again() {
    let cluster = TestCluster::start(1).await;
    let head = cluster.connect(0).await;
    let bytes = content(1, 2 * MIB);
    assert_eq!(write_chunk(&head, cluster.spec(1), &bytes).await, sealed(&bytes));
    let path = data_file(&cluster.nodes[0].dir, 1);
    let file = std::fs::File::options().write(true).open(&path).unwrap();
    std::os::unix::fs::FileExt::write_all_at(&file, &[!bytes[700_000]], 700_000).unwrap();
    file.sync_all().unwrap();
    let verify = Request::Verify {
        token: token(chunk(1), 1, Mode::Read),
    };
    let (verdict, _) = ask(&head, &verify, Bytes::new()).await.unwrap();
    assert!(
        matches!(
            verdict,
            Response::Verified(ReplicaCheck::Damaged { offset: 655_360, .. })
        ),
        "{verdict:?}"
    );
    assert_eq!(read_chunk(&head, 1, 1).await.unwrap_err().code, ErrorCode::Corrupt);
    let script = &cluster.master.script;
    until("the damage is reported", || {
        script.lock().damaged.iter().any(|damage| damage.chunk == chunk(1))
    })
    .await;
}

#[gabion_simulated_kernel::test]
async fn a_graceful_stop_lets_writes_end_and_a_restart_serves_them() {
    let mut cluster = TestCluster::start(1).await;
    let head = cluster.connect(0).await;
    let bytes = content(1, 3 * MIB);
    let mut writer = Writer::open(&head, cluster.spec(1)).await.unwrap();
    writer.send(&bytes).await.unwrap();
    let node = cluster.nodes.remove(0);
    let dir = node.dir.clone();
    let stopping = tokio::spawn(node.stop());
    tokio::time::sleep(Duration::from_millis(100)).await;
    assert_eq!(writer.seal(bytes.len() as u64, crc(&bytes)).await, sealed(&bytes));
    drop(head);
    stopping.await.unwrap().unwrap();
    cluster.nodes.push(Node::start(1, dir, &cluster.master).await);
    let head = cluster.connect(0).await;
    assert_eq!(read_chunk(&head, 1, 1).await.unwrap(), bytes);
}
