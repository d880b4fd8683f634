//! The rotation of the root key.

use crate::keys::{Identity, Role};
use crate::messages::golden::*;

pub(crate) fn roots() -> Vec<String> {
    use master::{Admin, Call, HeldRoots, MasterRoots, OldKey, Order, Response, RootId, RootRequest, RootStatus};
    let (force, apply) = (false, true);
    let requests = [RootRequest::Status, RootRequest::Retire { force, apply }];
    let held = HeldRoots {
        oldest: 1,
        roots: vec![RootId {
            number: 2,
            fingerprint: [3; 8],
        }],
    };
    let answers = [(4, Ok(held)), (5, Err("e".to_owned()))];
    let status = RootStatus {
        oldest: 1,
        newest: 2,
        masters: Vec::from(answers.map(|(id, held)| MasterRoots { id: MasterId(id), held })),
        problems: vec!["p".to_owned()],
        old_servers: vec!["c".to_owned()],
        old_keys: vec![OldKey {
            identity: Identity {
                role: Role::Client,
                id: "k".to_owned(),
            },
            ago_ms: 6,
            address: "a".to_owned(),
            has_new_key: true,
        }],
    };
    let reply = Response::HeartbeatReply {
        epoch: None,
        now: StateTime(7),
        orders: vec![Order::RetireRoots { oldest: 2 }],
        masters: Vec::new(),
    };
    let mut all = request_lines(&requests.map(Admin::Roots).map(Call::Admin));
    all.extend(lines("master response", &[Response::Roots(status), reply]));
    all
}
