//! Decodes the error code of a later release as [`ErrorCode::Unknown`], so that the rest of its message is not lost.

use serde::de::value::{Error, U32Deserializer};
use serde::{Deserialize, Deserializer};

use super::ErrorCode;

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
    use crate::error::WireError;
    use crate::messages::{decode, encode};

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
        assert_eq!(encode(&ErrorCode::Unknown), [36]);
    }
}
