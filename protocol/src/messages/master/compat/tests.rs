use proptest::prelude::*;

use super::*;
use crate::error::{ErrorCode, WireError};
use crate::hello::LEVEL_MAX;
use crate::ids::{Ino, MasterId, RequestId, ServerId, SessionId, StateTime};
use crate::messages::golden::samples::{entry, path, session};
use crate::messages::master::{Admin, CommandFields, Defaults, FileHandle, Freshness, Located, LockRequest, Op};
use crate::messages::{decode, encode};

const DEFAULTS: Defaults = Defaults {
    replicas: 3,
    chunk_bytes: 4,
};

/// Returns the number of variants that [`Request`] has in the release with the feature level `level`.
fn request_variants(level: u32) -> u8 {
    match level {
        1 => 11,
        2 => 14,
        3 => 21,
        _ => u8::MAX,
    }
}

fn command() -> impl Strategy<Value = CommandCall> {
    let user = proptest::option::weighted(0.3, "[a-z]{0,3}");
    (any::<(u64, u64, u32)>(), user, proptest::bool::weighted(0.2)).prop_map(
        |((random, sequence, mode), user, no_symlinks)| {
            let session = SessionId { random, ..session() };
            let command = SessionCommand {
                request: RequestId { session, sequence },
                answered_below: sequence / 2,
                op: Op::Mkdir {
                    path: path(),
                    parents: true,
                    mode,
                },
            };
            let fields = CommandFields::default().no_symlinks(no_symlinks);
            CommandCall { command, user, fields }
        },
    )
}

fn locate() -> Query {
    Query::Locate {
        path: path(),
        ino: None,
        offset: 1,
        limit: 2,
        session: session(),
    }
}

fn call() -> impl Strategy<Value = Call> {
    let query = prop::sample::select(vec![Query::Stat { path: path() }, Query::Rights, locate()]);
    let freshness = prop::sample::select(vec![Freshness::Stale, Freshness::Linearizable]);
    let others = vec![
        Call::OpenSession,
        Call::Access { server: ServerId(3) },
        Call::Admin(Admin::MarkHash),
        Call::Locks(LockRequest::Scope),
        Call::Watch { cache_ms: 5 },
        Call::Capacity(DEFAULTS),
    ];
    prop_oneof![
        command().prop_map(Call::Command),
        prop::collection::vec(command(), 0..4).prop_map(Call::Commands),
        (query, freshness, any::<Option<u64>>()).prop_map(|(query, freshness, base)| {
            let fields = QueryFields::default().base(base.map(Ino));
            Call::Query {
                query,
                freshness,
                fields,
            }
        }),
        prop::sample::select(others),
    ]
}

/// Returns the lowest level at which `call` has a form, independently of the table of rules.
fn first_level(call: &Call) -> u32 {
    let commands = call.commands();
    match call {
        _ if commands.iter().any(|command| command.fields.no_symlinks) => 4,
        _ if commands.iter().any(|command| command.user.is_some()) => 3,
        Call::Capacity(_) => 4,
        Call::Locks(_)
        | Call::Watch { .. }
        | Call::Query {
            query: Query::Rights, ..
        } => 3,
        Call::Commands(_) => 2,
        Call::Query { fields, .. } if fields.base.is_some() => 2,
        _ => 1,
    }
}

proptest! {
    #[test]
    fn a_call_arrives_unchanged_or_is_not_sent(call in call(), level in 1..=LEVEL_MAX, wants_members: bool) {
        let fields = RequestFields::default().wants_members(wants_members);
        let sent = request_for(level, &call, fields.clone()).map(|request| encode(&request));
        prop_assert_eq!(sent.is_some(), level >= first_level(&call));
        if let Some(bytes) = sent {
            prop_assert!(bytes[0] < request_variants(level), "the master cannot decode this variant");
            let (received, form) = upgrade_request(decode(&bytes).unwrap());
            prop_assert_eq!(&received.call, &call);
            prop_assert_eq!(form == ReplyForm::Envelope, level >= 4);
            prop_assert_eq!(received.fields, if level >= 4 { fields } else { RequestFields::default() });
        }
    }
}

#[test]
fn every_golden_request_keeps_its_meaning() {
    let lines = include_str!("../../../golden/messages.txt").lines();
    let mut variants = std::collections::BTreeSet::new();
    for text in lines.filter_map(|line| line.strip_prefix("master request ")) {
        let byte = |at| u8::from_str_radix(&text[at..at + 2], 16).unwrap();
        let bytes: Vec<u8> = (0..text.len()).step_by(2).map(byte).collect();
        let request: Request = decode(&bytes).unwrap();
        let (Envelope { call, .. }, _) = upgrade_request(request.clone());
        assert!(
            call.commands().iter().map(|call| &call.command.op).eq(request.ops()),
            "{text}"
        );
        match &call {
            Call::Query { query, freshness, .. } => assert_eq!(request.query(), Some((query, *freshness))),
            Call::Chunkserver(_) if matches!(request, Request::Envelope(_)) => {}
            Call::Chunkserver(report) => assert_eq!(encode(report)[1..], bytes[1..], "{text}"),
            _ => assert_eq!(request.query(), None),
        }
        variants.insert(bytes[0]);
    }
    assert!(
        (0..=ENVELOPE_VARIANT as u8).all(|variant| variants.contains(&variant)),
        "{variants:?}"
    );
}

/// Returns what a client receives from a master that has the newest form of `response`, if the request was made for `level`.
fn received(level: u32, call: &Call, response: &Response) -> Response {
    let request = encode(&request_for(level, call, RequestFields::default()).unwrap());
    let (_, form) = upgrade_request(decode(&request).unwrap());
    form.answer(level, Ok(response.clone()).into()).unwrap()
}

#[test]
fn each_release_receives_the_responses_that_it_knows() {
    let (now, defaults, masters) = (StateTime(1), DEFAULTS, vec![(MasterId(5), "m:1".to_owned())]);
    let timed = |lifetime_ms, level| Response::TimedSession {
        now,
        defaults,
        masters: masters.clone(),
        lifetime_ms,
        level,
    };
    let located = Located {
        entry: entry(),
        extents: vec![],
        servers: vec![],
        more: false,
    };
    let handle = FileHandle {
        base: Ino(3),
        path: path(),
    };
    let with_handle = Response::LocatedFile {
        located: located.clone(),
        handle,
    };
    for level in 1..=LEVEL_MAX {
        let session = received(level, &Call::OpenSession, &timed(6, 3));
        assert_eq!(matches!(session, Response::Session { .. }), level < 3);
        let reply = upgrade_answer(Ok(session));
        assert_eq!(
            reply.answer,
            Ok(if level < 3 { timed(SESSION_MS, 1) } else { timed(6, 3) })
        );
        assert_eq!(reply.fields.members, ["m:1"]);

        let file = received(level, &Call::query(locate(), Freshness::Stale), &with_handle);
        assert_eq!(
            file,
            if level < 2 {
                Response::Located(located.clone())
            } else {
                with_handle.clone()
            }
        );
    }
}

#[test]
fn only_the_sender_of_an_envelope_receives_fields_and_even_with_an_error() {
    let fields = ReplyFields::default().members(vec!["m:1".to_owned()]);
    for answer in [Ok(Response::Done), Err(WireError::new(ErrorCode::NotFound, "m"))] {
        let reply = Reply {
            answer: answer.clone(),
            fields: fields.clone(),
        };
        assert_eq!(upgrade_answer(ReplyForm::Envelope.answer(4, reply.clone())), reply);
        assert_eq!(ReplyForm::Bare.answer(4, reply), answer);
        assert_eq!(ReplyForm::Envelope.answer(4, answer.clone().into()), answer);
    }
}
