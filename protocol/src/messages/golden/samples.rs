//! Values that messages of several families carry.

use super::*;

pub(super) fn chunk() -> ChunkId {
    ChunkId {
        volume: VolumeId(0),
        timeline: Timeline(1),
        counter: 300,
    }
}

pub(in crate::messages) fn session() -> SessionId {
    SessionId {
        opened: StateTime(5),
        random: 6,
    }
}

pub(super) fn token() -> Token {
    let grant = Grant {
        chunk: chunk(),
        generation: Generation(1),
        replica: ReplicaNumber(2),
        server: ServerId(3),
        mode: Mode::Read,
        session: session(),
        expires: StateTime(7),
    };
    Token::sign(grant, &Key::from_bytes([1; 32]))
}

pub(super) fn access() -> master::ServerAccess {
    master::ServerAccess {
        server: ServerId(3),
        name: "c3".into(),
        address: "h:3".into(),
        ticket: Ticket {
            bearer: Identity {
                role: Role::Client,
                id: "a".into(),
            },
            server: ServerId(3),
            expires: StateTime(8),
            nonce: [9; 16],
        },
        wrapped_key: [10; 32],
    }
}

pub(super) fn replica() -> master::Replica {
    master::Replica {
        server: ServerId(3),
        token: token(),
        healthy: true,
    }
}

pub(super) fn grant() -> master::ChunkGrant {
    master::ChunkGrant {
        chunk: chunk(),
        generation: Generation(1),
        replicas: vec![replica()],
    }
}

pub(super) fn seal() -> master::Seal {
    master::Seal {
        chunk: chunk(),
        generation: Generation(1),
        file_offset: 4,
        length: 5,
        crc: 6,
        members: vec![ServerId(3)],
    }
}

pub(in crate::messages) fn entry() -> master::Entry {
    master::Entry {
        name: "n".into(),
        ino: Ino(2),
        kind: master::EntryKind::File,
        length: 3,
        crc: 4,
        replicas: 3,
        chunk_bytes: 5,
        children: 6,
        mode: 0o644,
        modified_ms: -1,
        degraded: false,
    }
}

pub(super) fn load() -> master::Load {
    master::Load {
        bytes_total: 1,
        bytes_free: 2,
        chunks: 3,
        streams: 4,
        disks_failed: 5,
        disks_ok: 6,
    }
}

pub(in crate::messages) fn path() -> FsPath {
    FsPath::parse("/p").unwrap()
}

pub(super) fn trash_id() -> master::TrashId {
    master::TrashId {
        ino: Ino(2),
        removed: 300,
    }
}

pub(super) fn trash_entry() -> master::TrashEntry {
    master::TrashEntry {
        id: trash_id(),
        path: path(),
        entry: entry(),
        removed_ms: -1,
        goes: StateTime(7),
        origin: None,
    }
}
