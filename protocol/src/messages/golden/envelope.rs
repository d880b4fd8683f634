//! Requests and replies in an envelope.

use super::*;
use crate::paths::{Fault, Observation, Remote};

#[rustfmt::skip]
pub(super) fn envelope() -> Vec<String> {
    use master::{
        Admin, Call, Capacity, ChunkserverCall, CommandCall, CommandFields, Defaults, Direction, Envelope, FailureReport, Freshness,
        LockRequest, Op, Query, QueryFields, Reply, ReplyFields, RequestFields, Response, SessionCommand, TrafficReport,
    };
    let request = RequestId { session: session(), sequence: 7 };
    let plain = CommandCall::from(SessionCommand { request, answered_below: 6, op: Op::Renew { uploads: Vec::new() } });
    let full = CommandCall { user: Some("u".to_owned()), fields: CommandFields::default().no_symlinks(true), ..plain.clone() };
    let failure = |direction| Call::ReportFailure(FailureReport { direction, code: ErrorCode::NoSpace, servers: vec![ServerId(3)] });
    let traffic = TrafficReport { server: ServerId(3), incarnation: Incarnation([9; 16]), read_bytes: 1, written_bytes: 2 };
    let faults = [Fault::Interrupted, Fault::Distant, Fault::Lossy, Fault::Narrow, Fault::Broken];
    let faults = faults.map(|fault| Observation { to: Remote::Chunkserver(ServerId(3)), fault: Some(fault), age_ms: 7 });
    let healed = Observation { to: Remote::Master("h:1".to_owned()), fault: None, age_ms: 300 };
    let calls = [
        Call::OpenSession,
        Call::Command(full.clone()),
        Call::Commands(vec![plain, full]),
        Call::query(Query::Status, Freshness::Stale),
        Call::Query { query: Query::Stat { path: path() }, freshness: Freshness::Linearizable, fields: QueryFields::default().base(Some(Ino(300))) },
        Call::Query { query: Query::Status, freshness: Freshness::Stale, fields: QueryFields::default().ignores_paths(true) },
        Call::Access { server: ServerId(3) },
        Call::Admin(Admin::MarkHash),
        Call::Chunkserver(ChunkserverCall::Traffic(traffic)),
        Call::Locks(LockRequest::Scope),
        Call::Watch { cache_ms: 300 },
        Call::Capacity(Defaults { replicas: 3, chunk_bytes: 64 << 20 }),
        failure(Direction::Read),
        failure(Direction::Write),
        Call::ReportPaths(faults.into_iter().chain([healed]).collect()),
    ];
    covers(&calls, 11);
    let request = |call, wants_members| Envelope { call, fields: RequestFields::default().wants_members(wants_members) };
    let mut requests = Vec::from(calls.map(|call| request(call, false)));
    requests.push(request(Call::OpenSession, true));

    let reply = |answer| Response::Envelope(Box::new(Reply { answer, fields: ReplyFields::default().members(vec!["h:1".to_owned()]) }));
    let responses = [
        Response::Capacity(Capacity { bytes_total: 300, bytes_free: 7, servers: 2 }),
        reply(Ok(Response::Done)),
        reply(Err(WireError::redirect("h:1"))),
    ];
    let revision = master::InodeRevision { ino: Ino(300), changed: 4, has_quota: true };
    let changes = [master::ChangeOrRequirement::Requirement(master::Requirement::Revision(revision))];
    [lines("master request", &requests), lines("master response", &responses), lines("attribute change", &changes)].concat()
}

#[test]
fn nonces() {
    assert_eq!(encode(&master::Admin::Nonce), [33]);
    assert_eq!(encode(&master::Response::Nonce(9)), [96, 9]);
    assert_eq!(
        encode(&master::RequestFields::default().nonce(Some(9))),
        [1, 7, 2, 1, 9]
    );
}
