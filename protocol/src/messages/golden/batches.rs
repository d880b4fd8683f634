//! Samples of requests that carry several commands or chunks.

use super::*;

pub(super) fn batches() -> Vec<String> {
    let command = master::SessionCommand {
        request: RequestId {
            session: session(),
            sequence: 4,
        },
        answered_below: 3,
        op: master::Op::Renew {
            uploads: vec![(Ino(5), UploadGeneration(1))],
        },
    };
    let small = data::SmallChunk {
        spec: chunks::write_spec(),
        length: 300,
        crcs: vec![1],
    };
    let refused = WireError::new(ErrorCode::NoSpace, "m");
    [
        request_lines(&[master::Call::Commands(vec![command.into()])]),
        lines(
            "master response",
            &[master::Response::Answers(vec![
                Ok(master::Response::Done),
                Err(refused.clone()),
            ])],
        ),
        lines("data request", &[data::Request::PutEach(vec![small])]),
        lines(
            "data response",
            &[data::Response::SealedEach(vec![Ok((300, 7)), Err(refused)])],
        ),
    ]
    .concat()
}

pub(super) fn opens() -> Vec<String> {
    let (paths, session) = (vec![path(), path()], session());
    lines("query", &[master::Query::LocateEach { paths, session }])
}
