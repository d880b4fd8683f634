//! Records that chunkservers bring for their writers.

use gabion_protocol::checksum::RunningCrc;
use gabion_protocol::error::ErrorCode;
use gabion_protocol::ids::*;
use gabion_protocol::keys::Role;
use gabion_protocol::messages::master::*;

use super::fake::*;
use super::merges::stat;
use super::repair::store;

/// A chunk of the client's, with room for records of 10 bytes.
pub(super) async fn shared(client: &mut Client, records: u64) -> SharedChunk {
    let open = Op::OpenChunkPool {
        replicas: Some(2),
        placements: PlacementRequest {
            chunks: 1,
            avoid: Vec::new(),
        },
    };
    let Response::Upload {
        upload,
        generation,
        chunks,
        ..
    } = client.run(open).await.unwrap()
    else {
        panic!("no stock");
    };
    let granted = &chunks[0];
    let mut whole = RunningCrc::default();
    (0..records).for_each(|_| whole.append(7, 10));
    SharedChunk {
        stock: upload,
        generation,
        seal: Seal {
            chunk: granted.chunk,
            generation: granted.generation,
            file_offset: 0,
            length: 10 * records,
            crc: whole.crc(),
            members: granted.replicas.iter().map(|copy| copy.server).collect(),
        },
    }
}

/// A writer's order for its next record.
pub(super) fn order(client: &mut Client, file: Ino) -> AppendCommand {
    let call = client.command(mkdir("/unused"));
    let SessionCommand {
        request,
        answered_below,
        ..
    } = call.commands()[0].command;
    AppendCommand {
        writer: client.peer.dialer.identity.clone(),
        request,
        answered_below,
        file,
        lease: None,
        length: 10,
        crc: 7,
    }
}

#[gabion_simulated_kernel::test]
async fn what_a_chunkserver_brings_is_done_once_and_only_if_its_writers_signed_it() {
    let cluster = Cluster::of(3);
    let _masters = cluster.start().await;
    for name in ["one", "two"] {
        FakeServer::register(&cluster, name).await.live();
    }
    let mut writers = [cluster.client().await, cluster.operator().await];
    store(&mut writers[0], "/log", b"some bytes").await;
    let file = stat(&mut writers[0], "/log").await.ino;
    let chunk = shared(&mut writers[1], 2).await;
    let orders = writers.each_mut().map(|writer| order(writer, file));
    let keys = writers.each_ref().map(|writer| writer.peer.dialer.key.clone());
    let mut carrier = cluster.peer(Role::Chunkserver, "one");
    let append = |signed: [SignedAppend; 2]| {
        Call::Chunkserver(ChunkserverCall::Append(Box::new(AppendBatch {
            chunk: chunk.clone(),
            records: signed.to_vec(),
        })))
    };
    let sign = |at: usize, key: usize| SignedAppend::sign(orders[at].clone(), &keys[key]);
    // The second in the name of the other.
    let forged = carrier.ask(&append([sign(0, 0), sign(1, 0)])).await.unwrap_err();
    assert_eq!(forged.code, ErrorCode::WrongRole);
    assert_eq!(stat(&mut writers[0], "/log").await.length, 10, "nothing of it was done");
    let places = [10, 20].map(|offset| {
        let length = offset + 10;
        Ok(RecordPosition { offset, length })
    });
    // Whoever does not lead tries nothing and says who does.
    let mut elsewhere = cluster.peer(Role::Chunkserver, "one");
    elsewhere.at = (writers[0].peer.at + 1) % 3;
    elsewhere.redirect(&append([sign(0, 0), sign(1, 1)])).await;
    for _ in 0..2 {
        let told = carrier.ask(&append([sign(0, 0), sign(1, 1)])).await.unwrap();
        assert_eq!(told, Response::Records(places.to_vec()));
    }
    // A writer that has not heard asks itself, with another chunk.
    let own = shared(&mut writers[0], 1).await;
    let what = Change::AppendShared {
        chunk: own,
        from: 0,
        length: 10,
        crc: 7,
    };
    let lease = None;
    let again = Call::from(SessionCommand {
        request: orders[0].request,
        answered_below: 1,
        op: Op::ChangeFile(FileChange { file, lease, what }),
    });
    let told = writers[0].peer.ask(&again).await.unwrap();
    assert_eq!(told, Response::Spliced { offset: 10, length: 20 });
    assert_eq!(stat(&mut writers[0], "/log").await.length, 30);
    // Nobody but chunkservers brings records.
    let error = writers[0]
        .peer
        .ask(&append([sign(0, 0), sign(1, 1)]))
        .await
        .unwrap_err();
    assert_eq!(error.code, ErrorCode::WrongRole);
}
