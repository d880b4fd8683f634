//! File locks and their holders.

use crate::locks::{LockClass, LockRange, LockScope, LockTarget};
use crate::messages::golden::*;

#[rustfmt::skip]
pub(crate) fn locks() -> Vec<String> {
    use master::{
        Admin, GrantChange, HolderCommand, HolderInfo, HolderRequest, LockProbe, LockRequest, Op, Recall, Recalls, Call, Response,
    };
    let (holder, file, description) = (HolderId(300), Ino(4), || "d".to_owned());
    let [flock, target] = LockClass::ALL.map(|class| LockTarget { file, class });
    let range = LockRange { start: 5, end: 6, is_exclusive: true };
    let recall = Recall { target: flock, version: 7, term: 8, number: 9 };
    let commands = [HolderCommand::Open { description: description() }, HolderCommand::Join(holder), HolderCommand::Close(holder)];
    let requests = [
        LockRequest::Scope,
        LockRequest::Listen { holder, waits: true },
        LockRequest::Change(GrantChange { holder, target, version: 7, ranges: [range].into_iter().collect() }),
        LockRequest::Probe(LockProbe { holder, target, range, waits: false }),
        LockRequest::Recalled { holder, recall },
    ];
    let admins = [HolderRequest::List { file: Some(file), after: Some(holder) }, HolderRequest::Evict { holder, apply: true }];
    let key = Identity { role: Role::Client, id: "k".to_owned() };
    let responses = [
        Response::Holder(holder),
        Response::LockScope(LockScope::Local),
        Response::LockScope(LockScope::Cluster),
        Response::Recalls(Recalls { locks: vec![recall], directories: vec![file] }),
        Response::LockGranted(true),
        Response::LockConflict(Some(range)),
        Response::Holders(vec![HolderInfo { id: holder, key, description: description(), opened_ms: -2, grants: 3, silent_ms: 4, delegations: 5 }]),
    ];
    let mut all = lines("op", &commands.map(Op::Holder));
    all.extend(request_lines(&requests.map(Call::Locks)));
    all.extend(request_lines(&admins.map(Admin::Holders).map(Call::Admin)));
    all.extend(lines("master response", &responses));
    all.extend(lines("error code", &[ErrorCode::HolderEnded]));
    all
}
