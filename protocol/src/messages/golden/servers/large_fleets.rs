//! Pages of disks, and estimates of what a chunkserver holds.

use crate::messages::golden::*;

#[rustfmt::skip]
pub(crate) fn large_fleets() -> Vec<String> {
    use master::{Admin, AdminState, Query, Call, Response, ServerDisks, ServerPlan, ServerState};
    let server = ServerId(3);
    let state = ServerState { info: status().servers.remove(0), condition: AdminState::InService, retired: false };
    let plan = Box::new(ServerPlan {
        server: state, chunks: 1, bytes: 2, unsettled: 3, needed: 4, needed_ids: vec![], last: 5, last_ids: vec![], wanted_max: 6,
        chunk_bytes_max: 7, others: vec![], racks: 8, bytes_free: 9, now: StateTime(10),
    });
    let servers = vec![ServerDisks { server, name: "c".to_owned(), age_ms: None, disks: vec![] }];
    let responses = [Response::DiskPage { servers, more: true }, Response::ServerEstimate { plan, is_exact: true }];
    let mut all = request_lines(&[Call::Admin(Admin::DiskPage { after: Some(server) })]);
    all.extend(lines("query", &[Query::ServerEstimate { server }]));
    all.extend(lines("master response", &responses));
    all
}
