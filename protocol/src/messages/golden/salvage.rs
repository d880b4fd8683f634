//! Salvage.

use super::*;
use crate::hint::Hint;

pub(super) fn salvage() -> Vec<String> {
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
    let records = states.map(|state| data::ReplicaRecord {
        chunk,
        replica: ReplicaNumber(2),
        state,
        generation: Generation(3),
        owner: Ino(4),
        file_offset: 5,
        length: 6,
        crc: 7,
        hint: Hint(vec![8]),
    });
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
