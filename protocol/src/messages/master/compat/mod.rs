//! Translates between the [`Envelope`] and the forms that releases up to 0.2.0 use. No other code needs to know those forms.
//!
//! | side | requests | replies |
//! |---|---|---|
//! | client | [`request_for`] | [`upgrade_answer`] |
//! | master | [`upgrade_request`] | [`ReplyForm::answer`] |

pub mod polls;
#[cfg(test)]
mod tests;

use serde::{Serialize, Serializer};

use super::{
    Call, ChunkserverCall, CommandCall, Envelope, Query, QueryFields, QueryOptions, Reply, ReplyFields, Request,
    RequestFields, Response, SessionCommand, UserCommand,
};
use crate::features::Feature;
use crate::health::checks::{LOCKS_LOCAL, is_network_note};
use crate::hello::LEVEL_FIRST;
use crate::limits::SESSION_MS;
use crate::messages::Answer;

/// The position of [`Request::Envelope`] among the variants.
const ENVELOPE_VARIANT: u32 = 21;

/// A request that is ready to be encoded. It has the bytes of a [`Request`], but an envelope only borrows its call.
enum Outgoing<'a> {
    Envelope(&'a Call, RequestFields),
    Released(Box<Request>),
}

impl Serialize for Outgoing<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Envelope(call, fields) => {
                serializer.serialize_newtype_variant("Request", ENVELOPE_VARIANT, "Envelope", &(call, fields))
            }
            Self::Released(request) => request.serialize(serializer),
        }
    }
}

/// Returns the request for a master that supports the feature level `level`; `None` if that master cannot carry out the call.
#[must_use]
pub fn request_for(level: u32, call: &Call, fields: RequestFields) -> Option<impl Serialize + Sync + use<'_>> {
    if level < call.rules().level {
        return None;
    }
    if level >= Feature::Envelope.level() {
        return Some(Outgoing::Envelope(call, fields));
    }
    // All fields are named, so that a new one does not compile until it is either dropped here or makes this return `None`.
    let RequestFields {
        wants_members: _,
        lease_cursor: _,
        nonce: _,
        known_level: _,
    } = fields;
    Some(Outgoing::Released(Box::new(downgrade(call.clone(), level)?)))
}

/// Returns the oldest form of `call` that loses nothing which a master of the feature level `level` can provide. The caller has
/// checked the level of the call, so its commands have no fields.
fn downgrade(call: Call, level: u32) -> Option<Request> {
    let released = |CommandCall { command, user, .. }| UserCommand { user, command };
    Some(match call {
        Call::OpenSession if level >= Feature::SessionLifetime.level() => Request::OpenTimedSession,
        Call::OpenSession => Request::OpenSession,
        Call::Command(command) => released(command).into(),
        Call::Commands(commands) if commands.iter().any(|command| command.user.is_some()) => {
            Request::CommandsFor(commands.into_iter().map(released).collect())
        }
        Call::Commands(commands) => Request::Commands(commands.into_iter().map(|call| call.command).collect()),
        Call::Query {
            query,
            freshness,
            fields:
                QueryFields {
                    base,
                    ignores_paths: _,
                    lease: _,
                },
        } => {
            let gets_handle = matches!(query, Query::Locate { .. }) && level >= Feature::Handles.level();
            let options = QueryOptions { base };
            match base.is_some() || gets_handle {
                true => Request::QueryWithOptions {
                    query,
                    freshness,
                    options,
                },
                false => Request::Query { query, freshness },
            }
        }
        Call::Access { server } => Request::Access { server },
        Call::Admin(admin) => Request::Admin(admin),
        Call::Locks(request) => Request::Locks(request),
        Call::Watch { cache_ms } => Request::Watch { cache_ms },
        // Chunkservers send their requests without an envelope. All other calls are newer than the envelope.
        _ => return None,
    })
}

/// Returns the newest form of a master's answer. A file that a master of the first release has located remains a
/// [`Response::Located`], because it has no handle.
#[must_use]
pub fn upgrade_answer(answer: Answer<Response>) -> Reply {
    let mut reply = match answer {
        Ok(Response::Envelope(reply)) => *reply,
        answer => answer.into(),
    };
    reply.answer = reply.answer.map(|response| match response {
        // These masters report neither value. Most of them use the default lifetime.
        Response::Session { now, defaults, masters } => Response::TimedSession {
            now,
            defaults,
            masters,
            lifetime_ms: SESSION_MS,
            level: LEVEL_FIRST,
        },
        response => response,
    });
    if let Ok(Response::TimedSession { masters, .. }) = &reply.answer
        && reply.fields.members.is_empty()
    {
        reply.fields.members = masters.iter().map(|(_, address)| address.clone()).collect();
    }
    reply
}

/// Returns the newest form of a request, and the form of reply that its sender expects.
#[must_use]
pub fn upgrade_request(request: Request) -> (Envelope, ReplyForm) {
    let form = match request {
        Request::OpenSession | Request::Query { .. } => ReplyForm::FirstRelease,
        Request::Envelope(_) => ReplyForm::Envelope,
        _ => ReplyForm::Bare,
    };
    let newest = |UserCommand { user, command }| CommandCall { user, ..command.into() };
    let call = match request {
        Request::Envelope(envelope) => return (envelope, form),
        Request::OpenSession | Request::OpenTimedSession => Call::OpenSession,
        Request::Command {
            request,
            answered_below,
            op,
        } => Call::Command(
            SessionCommand {
                request,
                answered_below,
                op,
            }
            .into(),
        ),
        Request::CommandFor { user, command } => {
            let (user, command) = (Some(user), *command);
            Call::Command(newest(UserCommand { user, command }))
        }
        Request::Commands(commands) => Call::Commands(commands.into_iter().map(Into::into).collect()),
        Request::CommandsFor(commands) => Call::Commands(commands.into_iter().map(newest).collect()),
        Request::Query { query, freshness } => Call::query(query, freshness),
        Request::QueryWithOptions {
            query,
            freshness,
            options,
        } => {
            let fields = QueryFields::default().base(options.base);
            Call::Query {
                query,
                freshness,
                fields,
            }
        }
        Request::Access { server } => Call::Access { server },
        Request::Admin(admin) => Call::Admin(admin),
        Request::Locks(request) => Call::Locks(request),
        Request::Watch { cache_ms } => Call::Watch { cache_ms },
        Request::Register(registration) => Call::Chunkserver(ChunkserverCall::Register(registration)),
        Request::Beat(heartbeat) => Call::Chunkserver(ChunkserverCall::Beat(heartbeat)),
        Request::ScrubReport(report) => Call::Chunkserver(ChunkserverCall::ScrubReport(report)),
        Request::Inventory(report) => Call::Chunkserver(ChunkserverCall::Inventory(report)),
        Request::Disks(report) => Call::Chunkserver(ChunkserverCall::Disks(report)),
        Request::Append(batch) => Call::Chunkserver(ChunkserverCall::Append(batch)),
        Request::Traffic(report) => Call::Chunkserver(ChunkserverCall::Traffic(report)),
        Request::Program(report) => Call::Chunkserver(ChunkserverCall::Program(report)),
        Request::Addresses(report) => Call::Chunkserver(ChunkserverCall::Addresses(report)),
        Request::Revocations(report) => Call::Chunkserver(ChunkserverCall::Revocations(report)),
    };
    let fields = RequestFields::default();
    (Envelope { call, fields }, form)
}

/// The form of reply that the sender of a request can decode.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReplyForm {
    /// A response without fields, in which a session has no lifetime and a located file has no handle.
    FirstRelease,
    /// A response without fields.
    Bare,
    /// A response with fields.
    Envelope,
}

impl ReplyForm {
    /// Returns `reply` in this form, for a peer that supports the feature level `level`.
    pub fn answer(self, level: u32, reply: Reply) -> Answer<Response> {
        if self == Self::Envelope && reply.fields != ReplyFields::default() {
            return Ok(Response::Envelope(Box::new(reply)));
        }
        Ok(match (self, reply.answer?) {
            (
                Self::FirstRelease,
                Response::TimedSession {
                    now, defaults, masters, ..
                },
            ) => Response::Session { now, defaults, masters },
            (Self::FirstRelease, Response::LocatedFile { located, .. }) => Response::Located(located),
            (_, Response::Overview(mut overview)) if level < Feature::Paths.level() => {
                // An older `gabion admin health --wait` would wait for these notes to clear.
                let knows_locks = level >= Feature::Locks.level();
                overview
                    .findings
                    .retain(|of| !is_network_note(of) && (knows_locks || of.code != LOCKS_LOCAL.code));
                Response::Overview(overview)
            }
            (_, response) => response,
        })
    }
}
