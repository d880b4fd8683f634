//! The messages that clients, operators, masters and chunkservers send each other, by family. A frame's kind names the
//! family; the message is one postcard value of the family's enum.
//!
//! **Append only**: postcard numbers variants and fields by position. So a new variant goes last, and a struct never
//! changes, unless it has tagged `fields`. Golden bytes pin every family.
//!
//! | family | request | response | sender → receiver |
//! |---|---|---|---|
//! | [`master`] | [`master::Envelope`] | `Result<`[`master::Response`]`, WireError>` | client, operator, chunkserver → master |
//! | [`data`] | [`data::Request`] and stream frames | `Result<`[`data::Response`]`, WireError>` | client, chunkserver → chunkserver |
//! | Raft | bytes owned by the masters' Raft module | | master → master |

pub mod data;
mod encodings;
mod fields;
pub mod master;

#[cfg(test)]
mod golden;

use std::convert::Infallible;

use postcard::DeserializerError;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::error::WireError;

/// Length that most messages stay below. From nothing, a vector would be allocated five times on its way there.
const USUAL_BYTES: usize = 128;

/// The content of a variant that only keeps the numbers of the later ones. No value exists, so such a variant never decodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Retired {}

/// Why bytes could not be decoded as a message.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The bytes end in the middle of the message.
    #[error("the message ends unexpectedly")]
    Truncated,
    /// The bytes hold a value that its type does not have, such as a variant of a later release.
    #[error("the message has an unknown or invalid value")]
    Malformed,
    /// This many bytes follow the message.
    #[error("the message has {0} unexpected trailing bytes")]
    Trailing(usize),
}

/// Encodes `message` and returns its postcard bytes.
///
/// # Panics
/// Never for the message types of this crate: they hold nothing postcard refuses.
#[must_use]
pub fn encode<T: Serialize + ?Sized>(message: &T) -> Vec<u8> {
    encode_onto(Vec::with_capacity(USUAL_BYTES), message)
}

/// Appends the encoded `message` to `bytes` and returns both in one vector.
///
/// # Panics
/// As [`encode`].
#[must_use]
pub fn encode_onto<T: Serialize + ?Sized>(bytes: Vec<u8>, message: &T) -> Vec<u8> {
    postcard::serialize_with_flavor(message, Output(bytes)).expect("messages hold only types postcard can write")
}

/// Where postcard writes. Most of what it writes are numbers of a few bytes, and its own outputs call `memcpy` for each.
struct Output(Vec<u8>);

impl postcard::ser_flavors::Flavor for Output {
    type Output = Vec<u8>;
    type PushError = Infallible;
    type FinalizeError = Infallible;

    #[inline]
    fn try_push(&mut self, byte: u8) -> Result<(), Infallible> {
        self.0.push(byte);
        Ok(())
    }

    #[inline]
    fn try_extend(&mut self, bytes: &[u8]) -> Result<(), Infallible> {
        match *bytes {
            [a] => self.0.push(a),
            [a, b] => self.0.extend_from_slice(&[a, b]),
            [a, b, c] => self.0.extend_from_slice(&[a, b, c]),
            _ => self.0.extend_from_slice(bytes),
        }
        Ok(())
    }

    fn finalize(self) -> Result<Vec<u8>, Infallible> {
        Ok(self.0)
    }
}

/// Decodes `bytes` as one message of type `T`, and refuses anything that follows it.
///
/// A vector's declared length allocates no more than the bytes at hand allow, as postcard caps its hints.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, DecodeError> {
    let (message, rest) = postcard::take_from_bytes(bytes).map_err(|error| match error {
        DeserializerError::Decode(postcard::DecodeError::Pop(_)) => DecodeError::Truncated,
        _ => DecodeError::Malformed,
    })?;
    if rest.is_empty() {
        Ok(message)
    } else {
        Err(DecodeError::Trailing(rest.len()))
    }
}

/// The answer to every request: the response, or the error that the receiver sends back.
pub type Answer<T> = Result<T, WireError>;
