//! Symbolic links.

use crate::messages::golden::*;

pub(crate) fn ops() -> Vec<master::Op> {
    use master::{LinkChange, Op};
    vec![
        Op::Link(LinkChange::Make {
            path: path(),
            target: "../ü".into(),
            replace: true,
            parents: false,
            modified_ms: Some(-2),
        }),
        Op::Link(LinkChange::SetAttributes {
            path: path(),
            modified_ms: None,
            owner: Some("ann".into()),
            group: Some(String::new()),
        }),
    ]
}

pub(crate) fn queries() -> Vec<master::Query> {
    vec![master::Query::Resolve { path: path() }]
}

pub(crate) fn responses() -> Vec<master::Response> {
    let entry = master::Entry {
        name: "l".into(),
        ino: Ino(2),
        kind: master::EntryKind::Link { target: "../ü".into() },
        length: 5,
        crc: 0,
        replicas: 0,
        chunk_bytes: 0,
        children: 0,
        mode: 0o777,
        modified_ms: -2,
        degraded: false,
    };
    vec![
        master::Response::Entry(entry.clone()),
        master::Response::Resolved { path: path(), entry },
    ]
}

pub(crate) fn attributes() -> Vec<String> {
    let change = master::LinkChange::ChangeAttributes {
        path: path(),
        change: master::AttributeChange::Remove { name: "a".into() }.into(),
    };
    lines("op", &[master::Op::Link(change)])
}

pub(crate) fn place_queries() -> Vec<master::Query> {
    vec![master::Query::Place { path: path() }]
}

pub(crate) fn place_responses() -> Vec<master::Response> {
    vec![master::Response::Place {
        path: path(),
        taken: true,
    }]
}
