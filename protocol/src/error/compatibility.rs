//! Error codes between programs of different releases.
//!
//! Programs of feature levels 1 and 2 fail to decode a message that contains a code they do not know. So a sender replaces
//! such a code by the closest one that they do know. Later programs decode it as [`ErrorCode::Unknown`].
//!
//! Errors can be nested anywhere in a message, and serde passes no context down. So the receiver's level is kept in a
//! thread-local variable while one message is encoded. Encoding never yields, so no other task can see the variable.

use std::cell::Cell;

use serde::de::value::{Error, U32Deserializer};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::ErrorCode;

thread_local! {
    /// The highest feature level that the receiver of the message being encoded supports.
    static RECEIVER_LEVEL: Cell<u32> = const { Cell::new(u32::MAX) };
}

/// Calls `encode`, and makes it write only codes that a program of feature level `level` can decode.
pub(crate) fn for_receiver<T>(level: u32, encode: impl FnOnce() -> T) -> T {
    let previous = RECEIVER_LEVEL.replace(level);
    let encoded = encode();
    RECEIVER_LEVEL.set(previous);
    encoded
}

/// Returns `code`, or its replacement if a program of feature level `level` cannot decode it.
fn decodable_at(code: ErrorCode, level: u32) -> ErrorCode {
    match (code, level) {
        (_, 3..) => code,
        (ErrorCode::PreconditionFailed, 0 | 1) => ErrorCode::Conflict,
        (ErrorCode::Retained | ErrorCode::Versioned, _) => ErrorCode::Conflict,
        _ if code as u32 <= ErrorCode::PreconditionFailed as u32 => code,
        // Add an arm above for a new code that has a better replacement.
        _ => ErrorCode::Internal,
    }
}

pub(super) fn serialize<S: Serializer>(code: &ErrorCode, serializer: S) -> Result<S::Ok, S::Error> {
    decodable_at(*code, RECEIVER_LEVEL.get()).serialize(serializer)
}

pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<ErrorCode, D::Error> {
    // Formats such as JSON contain the variant's name.
    if deserializer.is_human_readable() {
        return ErrorCode::deserialize(deserializer);
    }
    Ok(from_number(u32::deserialize(deserializer)?).unwrap_or(ErrorCode::Unknown))
}

/// Returns the code at the position `number`, if this program has one there.
fn from_number(number: u32) -> Option<ErrorCode> {
    ErrorCode::deserialize(U32Deserializer::<Error>::new(number)).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::{Action, WireError};
    use crate::hello::LEVEL_MAX;
    use crate::messages::master::Response;
    use crate::messages::{Answer, decode, encode, encode_for};

    #[test]
    fn an_unknown_code_keeps_its_action_and_text() {
        let sent = WireError::redirect("h:1").help("ask the leader");
        let known = encode(&sent);
        for number in [100u32, 300, u32::MAX] {
            let bytes = [encode(&number), known[1..].to_vec()].concat();
            let expected = WireError {
                code: ErrorCode::Unknown,
                ..sent.clone()
            };
            assert_eq!(decode::<WireError>(&bytes), Ok(expected));
        }
    }

    #[test]
    fn released_programs_receive_only_codes_that_they_know() {
        // The number of codes that each release has.
        for (level, known) in [(1, 35), (2, 36), (LEVEL_MAX, u32::MAX)] {
            for (number, code) in (0..).map_while(|number| Some((number, from_number(number)?))) {
                let error = WireError::new(code, "m").action(Action::Refresh);
                let nested: Answer<Response> = Ok(Response::Answers(vec![Err(error.clone())]));
                let Ok(Ok(Response::Answers(answers))) = decode::<Answer<Response>>(&encode_for(level, &nested)) else {
                    panic!("{code} does not decode");
                };
                let received = answers[0].clone().unwrap_err();
                assert!((received.code as u32) < known, "{code} at level {level}");
                assert_eq!(received.code == code, number < known, "{code} at level {level}");
                assert_eq!(WireError { code, ..received }, error);
                assert_eq!(decode(&encode(&nested)), Ok(nested), "the level applies to one message");
            }
        }
        assert_eq!(encode(&ErrorCode::Unknown), [36]);
    }
}
