//! Exactly once: a command's reply is stored in the same batch as its effect, with one slot for each command in flight.
//!
//! A session begins with its first command and ends some time after its last one. Its id holds the state time at which
//! the client opened it. So a session that was forgotten can be told from one that has not begun yet: only the former
//! can be old.
//!
//! A session belongs to the first key that uses it. Its id is no secret, because every token contains it, and whoever may use
//! a session can take over its uploads and read its replies.

use gabion_protocol::ids::{RequestId, SessionId, StateTime};
use gabion_protocol::keys::Identity;
use gabion_protocol::limits::REPLY_SLOTS;

use crate::access::holdings;
use crate::store::client_command::ClientRequest;
use crate::store::deadlines;
use crate::store::key::{
    self, Answered, Held, Key as _, KeyOnly, ReplyKey, Session, SessionDueKey, SessionHolderKey, SessionKey,
    SessionOwner, SessionOwnerKey,
};
use crate::store::reply::{Refusal, Reply};
use crate::store::rows::{Batch, RowsError};
use crate::store::tx::{ApplyContext, Tx};

/// The session of an upload that no client owns. No honest client has it, because ids are random, and any other is refused.
pub const NO_OWNER: SessionId = SessionId {
    opened: StateTime(0),
    random: 0,
};

/// A session in which a command may run.
pub(crate) struct Admitted<'a> {
    session: Session,
    /// The key that the session will belong to, if it has no owner yet.
    new_owner: Option<&'a Identity>,
}

impl Admitted<'_> {
    /// Returns whether this is the session's first command.
    pub(crate) fn is_first(&self) -> bool {
        self.session.expires == StateTime(0)
    }
}

/// What the session's rows say about a command.
pub(crate) enum Admission<'a> {
    /// It has not run, and may run in this session.
    New(Admitted<'a>),
    /// It has run already, with this reply.
    Ran(Reply),
    /// It must not run, or cannot be told from one that has run.
    Refused(Refusal),
}

/// Returns whether the command may run, has run, or is refused. `key` is its sender's, if that is known.
pub(crate) fn admit<'a>(
    batch: &Batch<'_>,
    world: ApplyContext,
    key: Option<&'a Identity>,
    request: &ClientRequest,
) -> Result<Admission<'a>, RowsError> {
    let RequestId { session: id, sequence } = request.request;
    let mut new_owner = None;
    if let Some(key) = key {
        match key::get(batch, &SessionOwnerKey(id))? {
            Some(SessionOwner(owner)) if owner == *key => {}
            None if id != NO_OWNER => new_owner = Some(key),
            Some(_) | None => return Ok(Admission::Refused(Refusal::ForeignSession)),
        }
    }
    let session = match key::get(batch, &SessionKey(id))? {
        Some(session) => session,
        None if is_young(id, world) => Session {
            expires: StateTime(0),
            answered_below: 1,
        },
        None => return Ok(Admission::Refused(Refusal::SessionExpired)),
    };
    if sequence < session.answered_below {
        return Ok(Admission::Refused(Refusal::AnsweredBefore));
    }
    // The window is moved first by what the client says with this command, so that it is wide enough for the command
    // itself.
    let answered_below = request.answered_below.clamp(session.answered_below, sequence);
    if sequence - answered_below >= REPLY_SLOTS {
        return Ok(Admission::Refused(Refusal::WindowExceeded { answered_below }));
    }
    Ok(match ReplyKey::is_stored(batch, id, sequence)? {
        true => Admission::Ran(key::require(batch, &ReplyKey::of(id, sequence))?.reply),
        false => Admission::New(Admitted { session, new_owner }),
    })
}

/// Returns whether a session without a row may begin. One that is older than a session lives may have been forgotten.
/// An id from the future is refused, because the session could begin again after its own end.
fn is_young(id: SessionId, world: ApplyContext) -> bool {
    let end = id.opened.plus(world.cluster.settings.session_ms);
    id.opened <= world.now && world.now < end
}

/// Keeps the session alive, stores the reply and returns it, and deletes the replies that the client has received.
pub(crate) fn remember(
    tx: &mut Tx<'_>,
    Admitted {
        session: old,
        new_owner,
    }: Admitted<'_>,
    request: &ClientRequest,
    reply: Reply,
) -> Result<Reply, RowsError> {
    let RequestId { session: id, sequence } = request.request;
    let expires = tx.now().plus(tx.world.cluster.settings.session_ms);
    let session = Session {
        expires,
        answered_below: request.answered_below.clamp(old.answered_below, sequence),
    };
    if old.expires == StateTime(0) {
        let due = SessionDueKey {
            deadline: expires,
            session: id,
        };
        tx.put(&due, &KeyOnly);
    }
    if let Some(key) = new_owner {
        tx.put(&SessionOwnerKey(id), &SessionOwner(key.clone()));
    }
    if session != old {
        tx.put(&SessionKey(id), &session);
    }
    let known_from = old
        .answered_below
        .max(session.answered_below.saturating_sub(REPLY_SLOTS));
    for known in known_from..session.answered_below {
        if ReplyKey::is_stored(tx.rows(), id, known)? {
            tx.delete(&ReplyKey::of(id, known));
        }
    }
    if matches!(&reply.0, Err(refusal) if refusal.is_transient()) {
        return Ok(reply);
    }
    debug_assert!(
        sequence - session.answered_below < REPLY_SLOTS,
        "reply {sequence} would replace one that the client may still ask for"
    );
    let answered = Answered { sequence, reply };
    tx.put(&ReplyKey::of(id, sequence), &answered);
    Ok(answered.reply)
}

/// Deletes sessions that have expired, checking at most `limit`. Returns whether more are due.
pub(crate) fn expire(tx: &mut Tx<'_>, swept: &mut StateTime, limit: usize) -> Result<bool, RowsError> {
    let (due, more) = deadlines::due::<SessionDueKey>(tx, swept, limit)?;
    for row in due {
        tx.delete(&row);
        let session = tx.require(&SessionKey(row.session))?;
        if session.expires > tx.now() {
            let later = SessionDueKey {
                deadline: session.expires,
                ..row
            };
            tx.put(&later, &KeyOnly);
            continue;
        }
        tx.delete(&SessionKey(row.session));
        tx.remove(&SessionOwnerKey(row.session))?;
        holdings::release(tx, Held::Session(row.session))?;
        tx.remove(&SessionHolderKey(row.session))?;
        let slots = key::scan_prefix::<ReplyKey>(tx.rows(), &ReplyKey::prefix(row.session), REPLY_SLOTS as usize)?;
        for (slot, _) in slots {
            tx.delete(&slot);
        }
    }
    Ok(more)
}
