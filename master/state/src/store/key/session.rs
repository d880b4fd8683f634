//! Clients' sessions, and the stored replies to their commands.

use gabion_protocol::ids::{SessionId, StateTime};
use gabion_protocol::limits::REPLY_SLOTS;
use serde::{Deserialize, Serialize};

use super::{ReplyKey, first_fields};
use crate::store::reply::Reply;
use crate::store::rows::{Rows, RowsError};

/// A client's session.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Session {
    /// State time at which the session ends, unless the client sends a command before.
    pub expires: StateTime,
    /// The client has received the replies to all sequence numbers below this one, and they are deleted.
    pub answered_below: u64,
}

/// The reply to one command.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Answered {
    /// The command's sequence number, because later commands use the same slot.
    pub sequence: u64,
    /// The reply.
    pub reply: Reply,
}

impl ReplyKey {
    /// Returns whether the reply to the command `sequence` is stored. This decodes only its number.
    pub(crate) fn is_stored(rows: &dyn Rows, session: SessionId, sequence: u64) -> Result<bool, RowsError> {
        let stored = first_fields::<u64>(rows, &Self::of(session, sequence))?;
        Ok(stored == Some(sequence))
    }

    /// Returns the key for the reply to the command `sequence` of a session.
    #[must_use]
    pub fn of(session: SessionId, sequence: u64) -> Self {
        Self {
            session,
            slot: (sequence % REPLY_SLOTS) as u8,
        }
    }
}
