//! What masters are asked and answer, as of the first version; later variants are in the other modules.

use super::*;

pub(super) fn ops() -> Vec<master::Op> {
    use master::{Op, PlacementRequest, UploadOptions};
    let (upload, generation) = (Ino(2), UploadGeneration(1));
    vec![
        Op::Mkdir {
            path: path(),
            parents: true,
            mode: 0o755,
        },
        Op::OpenUpload {
            path: path(),
            options: UploadOptions {
                replicas: Some(3),
                chunk_bytes: None,
                replace: false,
                parents: false,
                mode: 0o644.into(),
                modified_ms: None,
            },
            placements: PlacementRequest {
                chunks: 1,
                avoid: vec![ServerId(1)],
            },
        },
        Op::GrantChunks {
            upload,
            generation,
            placements: PlacementRequest {
                chunks: 2,
                avoid: vec![],
            },
            abandoned: vec![chunk()],
        },
        Op::SealChunks {
            upload,
            generation,
            seals: vec![seal()],
        },
        Op::Commit {
            upload,
            generation,
            seals: vec![seal()],
            length: 5,
            crc: 6,
        },
        Op::AbortUpload { upload, generation },
        Op::Renew {
            uploads: vec![(upload, generation)],
        },
        Op::Rename {
            from: path(),
            to: path(),
            replace: true,
        },
        Op::Remove {
            path: path(),
            recursive: true,
        },
        Op::ReportDamage {
            chunk: chunk(),
            server: ServerId(3),
            replica: ReplicaNumber(2),
            what: "w".into(),
        },
        Op::CreateFile {
            path: path(),
            options: UploadOptions {
                replicas: None,
                chunk_bytes: None,
                replace: false,
                parents: true,
                mode: 0o644.into(),
                modified_ms: None,
            },
        },
        Op::OpenChunkPool {
            replicas: Some(2),
            placements: PlacementRequest {
                chunks: 16,
                avoid: vec![ServerId(3)],
            },
        },
        Op::PutFile {
            path: path(),
            options: UploadOptions {
                replicas: Some(2),
                chunk_bytes: None,
                replace: true,
                parents: false,
                mode: 0o600.into(),
                modified_ms: Some(-1),
            },
            pool: Ino(9),
            generation: UploadGeneration(1),
            seal: seal(),
        },
        Op::MoveToTrash {
            path: path(),
            recursive: true,
        },
        Op::Restore {
            what: master::TrashRef::Ino(Ino(2)),
            to: Some(path()),
        },
        Op::EmptyTrash {
            entries: vec![trash_id()],
        },
        Op::SetAttributes {
            path: path(),
            mode: Some(0o644),
            modified_ms: None,
        },
    ]
}

pub(super) fn queries() -> Vec<master::Query> {
    use master::Query;
    vec![
        Query::Stat { path: path() },
        Query::List {
            path: path(),
            after: None,
            limit: 9,
        },
        Query::Locate {
            path: path(),
            ino: None,
            offset: 1,
            limit: 2,
            session: session(),
        },
        Query::Chunk { chunk: chunk() },
        Query::Status,
        Query::StateHash { index: 1 },
        Query::Trash {
            after: Some(master::TrashAfter {
                goes: StateTime(7),
                ino: Ino(2),
            }),
            limit: 9,
        },
        Query::Trashed {
            what: master::TrashRef::Path(path()),
        },
    ]
}

pub(super) fn admins() -> Vec<master::Admin> {
    use master::Admin;
    vec![
        Admin::MarkHash,
        Admin::AddMaster {
            id: MasterId(4),
            raft_address: "r".into(),
            client_address: "c".into(),
            replaces: Some(MasterId(2)),
        },
        Admin::RemoveMaster { id: MasterId(2) },
        Admin::TransferLeader { to: None },
        Admin::Snapshot,
    ]
}

pub(super) fn master_requests() -> Vec<master::Call> {
    use master::{Call, Damage, Freshness, Heartbeat, OrderResult, Registration};
    let request = RequestId {
        session: session(),
        sequence: 1,
    };
    let mut all = vec![Call::OpenSession];
    all.extend(ops().into_iter().map(|op| {
        Call::from(master::SessionCommand {
            request,
            answered_below: 1,
            op,
        })
    }));
    all.extend(
        queries()
            .into_iter()
            .map(|query| Call::query(query, Freshness::Linearizable)),
    );
    all.push(Call::Access { server: ServerId(3) });
    all.push(Call::Chunkserver(master::ChunkserverCall::Register(Registration {
        server: None,
        incarnation: Incarnation([2; 16]),
        boot: 1,
        address: "h".into(),
        rack: "r".into(),
    })));
    all.push(Call::Chunkserver(master::ChunkserverCall::Beat(Heartbeat {
        server: ServerId(3),
        incarnation: Incarnation([2; 16]),
        epoch: Epoch {
            term: 1,
            leader: MasterId(2),
        },
        load: load(),
        done: vec![OrderResult::Dropped {
            chunk: chunk(),
            replica: ReplicaNumber(2),
        }],
        damaged: vec![Damage {
            chunk: chunk(),
            replica: ReplicaNumber(2),
            what: "w".into(),
        }],
    })));
    all.extend(admins().into_iter().map(Call::Admin));
    all
}

pub(super) fn master_responses() -> Vec<master::Response> {
    use master::*;
    vec![
        Response::Done,
        Response::Entry(entry()),
        Response::Upload {
            upload: Ino(2),
            generation: UploadGeneration(1),
            chunk_bytes: 64,
            replicas: 3,
            chunks: vec![grant()],
            servers: vec![access()],
        },
        Response::Chunks {
            chunks: vec![grant()],
            servers: vec![],
        },
        Response::Removed {
            files: 1,
            directories: 2,
            bytes: 3,
        },
        Response::Page(Page {
            entries: vec![entry()],
            more: true,
        }),
        Response::LocatedFile {
            handle: FileHandle {
                base: Ino(300),
                path: path(),
            },
            located: Located {
                entry: entry(),
                extents: vec![Extent {
                    offset: 1,
                    length: 2,
                    chunk: chunk(),
                    chunk_offset: 3,
                    chunk_length: 4,
                    chunk_crc: 5,
                    generation: Generation(1),
                    replicas: vec![replica()],
                }],
                servers: vec![access()],
                more: false,
            },
        },
        Response::Chunk(ChunkInfo {
            chunk: chunk(),
            state: ChunkState::Sealed,
            generation: Generation(1),
            length: 2,
            crc: 3,
            references: 1,
            wanted: 3,
            replicas: vec![(ServerId(3), ReplicaNumber(2), ReplicaState::Live)],
        }),
        Response::Status(Box::new(status())),
        Response::Marked { index: 9 },
        Response::StateHash {
            hash: Some([1; 32]),
            applied: 9,
        },
        Response::Access(access()),
        Response::Registered { server: ServerId(3) },
        Response::HeartbeatReply {
            epoch: None,
            now: StateTime(5),
            orders: vec![Order::Drop {
                chunk: chunk(),
                replica: ReplicaNumber(2),
            }],
            masters: vec!["m1:7001".to_owned()],
        },
        Response::Trashed {
            ino: Ino(2),
            files: 1,
            directories: 2,
            bytes: 3,
            keep_ms: 4,
        },
        Response::Trash(TrashPage {
            entries: vec![trash_entry()],
            given_up: Vec::new(),
            more: true,
            now: StateTime(5),
            keep_ms: 6,
            totals: TrashTotals {
                entries: 1,
                files: 2,
                directories: 3,
                bytes: 4,
            },
        }),
        Response::TrashEntry(trash_entry()),
    ]
}

pub(super) fn status() -> master::Status {
    use master::{Health, MasterInfo, ServerInfo, Status};
    Status {
        cluster: ClusterId([1; 16]),
        answered_by: MasterId(1),
        leader: Some(MasterId(1)),
        term: 2,
        last_log: 3,
        applied: 3,
        snapshot: None,
        now: StateTime(5),
        level: 1,
        masters: vec![MasterInfo {
            id: MasterId(1),
            raft_address: "r".into(),
            client_address: "c".into(),
            voter: true,
            matched: None,
        }],
        servers: vec![ServerInfo {
            server: ServerId(3),
            name: "c3".into(),
            address: "h".into(),
            rack: "r".into(),
            health: Health::Alive,
            beat_age_ms: Some(1),
            load: load(),
        }],
        files: 1,
        directories: 2,
        bytes: 3,
        copies: vec![0, 1],
        under_replicated: 0,
        damaged: 0,
    }
}
