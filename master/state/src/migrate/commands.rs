//! Translates the commands that only older releases log **[format]**.

use gabion_protocol::keys::{FIRST_ROOT, Identity, Role};
use gabion_protocol::messages::master::CommandFields;
use gabion_protocol::messages::{self, DecodeError};

use crate::apply::command::Command;
use crate::store::client_command::Sender;

/// Decodes a command without its version byte. The first byte is the number of its variant.
pub(crate) fn decode(bytes: &[u8]) -> Result<Command, DecodeError> {
    let (sender, request) = match bytes.split_first() {
        Some((1, rest)) => (Sender::unknown(), messages::decode(rest)?),
        Some((26, rest)) => messages::decode(rest)?,
        Some((3, rest)) => {
            let ((name, registration), root) = (messages::decode(rest)?, FIRST_ROOT);
            return Ok(Command::RegisterServer {
                name,
                root,
                registration,
            });
        }
        _ => return messages::decode(bytes),
    };
    let fields = CommandFields::default();
    Ok(Command::Client {
        sender,
        request,
        fields,
    })
}

impl Sender {
    /// Returns the stand-in for the sender of a command from below feature level 3, where no senders were logged. No key has this
    /// identity, and masters cannot send the commands of clients anyway.
    #[must_use]
    pub fn unknown() -> Self {
        let (role, id) = (Role::Master, String::new());
        let (key, user) = (Identity { role, id }, None);
        Self { key, user }
    }

    /// Returns the sender, unless it is [`Self::unknown`].
    pub(crate) fn known(&self) -> Option<&Self> {
        (*self != Self::unknown()).then_some(self)
    }
}
