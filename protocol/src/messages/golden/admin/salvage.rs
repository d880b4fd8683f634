//! Salvage.

use crate::hint::Hint;
use crate::messages::golden::*;

fn record(state: data::Stored) -> data::ReplicaRecord {
    data::ReplicaRecord {
        chunk: token().grant.chunk,
        replica: ReplicaNumber(2),
        state,
        generation: Generation(3),
        owner: Ino(4),
        file_offset: 5,
        length: 6,
        crc: 7,
        hint: Hint(vec![8]),
    }
}

pub(crate) fn salvage() -> Vec<String> {
    let (chunk, path) = (token().grant.chunk, FsPath::parse("/s").unwrap());
    let extent = master::SalvagedExtent {
        offset: 1,
        length: 2,
        chunk,
        chunk_offset: 3,
    };
    let step = master::SalvageStep {
        path: path.clone(),
        start: 4,
        end: 5,
        chunks: vec![master::FoundChunk {
            chunk,
            generation: Generation(6),
            length: 7,
            crc: 8,
            replicas: vec![(ServerId(9), ReplicaNumber(10))],
            stripe: None,
        }],
        extents: vec![extent],
        replicas: 11,
        modified_ms: Some(12),
        notes: "n".to_owned(),
        move_to: Some(path.clone()),
    };
    let admins = [
        master::Admin::LookUpChunks {
            chunks: vec![(chunk, Ino(2))],
        },
        master::Admin::LookUpInode { ino: Ino(2), from: 3 },
    ];
    let lookups = [
        master::ChunkStanding::Settled,
        master::ChunkStanding::Lost,
        master::ChunkStanding::Detached { length: 1, crc: 2 },
        master::ChunkStanding::Open,
    ];
    let lookups = lookups.map(|standing| master::ChunkLookup {
        standing,
        is_file_known: true,
    });
    let known = master::KnownInode {
        path,
        length: 4,
        replicas: 5,
        extents: vec![(extent, true)],
        next: Some(6),
    };
    let answers = [
        master::Response::ChunkLookups(lookups.to_vec()),
        master::Response::KnownInode(Some(known)),
    ];
    let list = data::Request::ListReplicas {
        after: Some(chunk),
        owner_max: Ino(2),
        limit: 3,
    };
    let states = [data::Stored::Sealed, data::Stored::Unsealed, data::Stored::Damaged];
    let records = states.map(record);
    let page = data::ReplicaPage {
        records: records.to_vec(),
        next: Some(chunk),
        has_all_disks: true,
    };
    let mut all = lines("op", &[master::Op::Salvage(vec![step])]);
    all.extend(lines("admin", &admins));
    all.extend(lines("master response", &answers));
    all.extend(lines("data request", &[list]));
    all.extend(lines("data response", &[data::Response::Replicas(page)]));
    all
}

fn hinted(hints: &[&[u8]]) -> data::Request {
    let chunk = |hint: &&[u8]| data::SmallChunk {
        spec: data::WriteSpec {
            chunk: token().grant.chunk,
            generation: Generation(1),
            chain: Vec::new(),
            owner: Ino(2),
            file_offset: 3,
            bytes_max: 4,
            hint: Hint(hint.to_vec()),
        },
        length: 5,
        crcs: Vec::new(),
    };
    data::Request::PutEach(hints.iter().map(chunk).collect())
}

pub(crate) fn hints() -> Vec<String> {
    let order = master::CompactOrder {
        chunk: token().grant.chunk,
        generation: Generation(1),
        replica: ReplicaNumber(2),
        owner: Ino(3),
        file_offset: 4,
        pieces: Vec::new(),
        accesses: Vec::new(),
        hint: Hint::default(),
    };
    let write = encode(&hinted(&[&[], &[7]]));
    let mut all = vec![format!("data request {}", hex(&write))];
    all.extend(lines(
        "data request",
        &[data::Request::DescribeReplica { token: token() }],
    ));
    all.extend(lines(
        "data response",
        &[data::Response::Replica(record(data::Stored::Sealed))],
    ));
    all.extend(lines("order", &[master::Order::CompactWithHint(order, Hint(vec![5]))]));
    all
}

#[test]
fn each_chunk_gets_its_own_hint_and_a_request_without_hints_keeps_its_bytes() {
    let (plain, request) = (hinted(&[&[], &[]]), hinted(&[&[], &[7]]));
    assert_eq!(encode(&plain)[0], 7, "the number of `PutEach`");
    for request in [plain.clone(), request] {
        let bytes = encode(&request);
        assert_eq!(decode(&bytes), Ok(request));
    }
    let too_few = (data::Request::Hints(vec![Hint::default()]), plain);
    assert!(decode::<data::Request>(&encode(&too_few)).is_err());
}
