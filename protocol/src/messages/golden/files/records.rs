//! Records that share a chunk.

use crate::messages::golden::*;

pub(crate) fn records() -> Vec<String> {
    let shared = || master::SharedChunk {
        stock: Ino(9),
        generation: UploadGeneration(1),
        seal: seal(),
    };
    let change = master::FileChange {
        file: Ino(2),
        lease: Some(300),
        what: master::Change::AppendShared {
            chunk: shared(),
            from: 300,
            length: 301,
            crc: 302,
        },
    };
    let order = || {
        let order = master::AppendCommand {
            writer: Identity {
                role: Role::Client,
                id: "a".into(),
            },
            request: RequestId {
                session: session(),
                sequence: 300,
            },
            answered_below: 299,
            file: Ino(2),
            lease: None,
            length: 301,
            crc: 302,
        };
        master::SignedAppend::sign(order, &Key::from_bytes([1; 32]))
    };
    let carried = master::AppendBatch {
        chunk: shared(),
        records: vec![order()],
    };
    let place = master::RecordPosition { offset: 1, length: 302 };
    let refused = WireError::new(ErrorCode::NotFound, "m");
    let request = data::Request::PutShared {
        spec: chunks::write_spec(),
        crcs: vec![1],
        stock: Ino(9),
        stock_generation: UploadGeneration(1),
        order: order(),
    };
    let response = data::Response::Appended { chunk: chunk(), place };
    [
        lines("op", &[master::Op::ChangeFile(change)]),
        request_lines(&[master::Call::Chunkserver(master::ChunkserverCall::Append(Box::new(
            carried,
        )))]),
        lines(
            "master response",
            &[master::Response::Records(vec![Ok(place), Err(refused)])],
        ),
        lines("data request", &[request]),
        lines("data response", &[response]),
    ]
    .concat()
}
