//! Encodes the cause of an error as a pair of code and action that no other error uses, and its step as the start of its message.

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::error::ErrorCause::{self, BrokenPath, Deferred, OutdatedLeader, Overloaded};
use crate::error::{Action, ErrorCode, WireError};

impl ErrorCause {
    /// Returns the code and the action of an error with this cause.
    pub(crate) fn code_and_action(self) -> (ErrorCode, Action) {
        let (code, after_ms) = match self {
            Overloaded => (ErrorCode::Busy, 250),
            OutdatedLeader => (ErrorCode::NoLeader, 100),
            BrokenPath => (ErrorCode::Unreachable, 30),
            Deferred => (ErrorCode::Busy, 0),
        };
        (code, Action::Retry { after_ms })
    }
}

// `#[serde(remote = "Self")]` has derived the inherent functions that these two call.
impl Serialize for WireError {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Self::serialize(self, serializer)
    }
}

impl<'de> Deserialize<'de> for WireError {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut error = Self::deserialize(deserializer)?;
        let mut causes = [Overloaded, OutdatedLeader, BrokenPath, Deferred].into_iter();
        error.cause = causes.find(|cause| cause.code_and_action() == (error.code, error.action));
        let start = error.message.split(": ").next();
        error.step = start.filter(|start| start.starts_with("cannot ")).map(str::to_owned);
        Ok(error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::messages::{decode, encode};

    #[test]
    fn a_step_travels_in_the_message() {
        let sent = WireError::new(ErrorCode::NotFound, "gone: for good").in_step("cannot list /a");
        assert_eq!(decode(&encode(&sent)), Ok(sent));
        for (message, step, reason) in [
            (
                "cannot list /a: gone: for good",
                Some("cannot list /a"),
                "gone: for good",
            ),
            ("cannot list /a", Some("cannot list /a"), "cannot list /a"),
            ("m1: cannot list /a", None, "m1: cannot list /a"),
        ] {
            let error: WireError = decode(&encode(&WireError::new(ErrorCode::NotFound, message))).unwrap();
            assert_eq!((error.step.as_deref(), error.reason()), (step, reason));
        }
    }

    #[test]
    fn a_cause_keeps_its_bytes_and_ends_with_its_action() {
        for (cause, start) in [
            (Overloaded, &[14, 0, 250, 1][..]),
            (OutdatedLeader, &[10, 0, 100]),
            (BrokenPath, &[13, 0, 30]),
            (Deferred, &[14, 0, 0]),
        ] {
            let error = WireError::caused(cause, "m");
            assert_eq!(encode(&error), [start, &[1, b'm', 0, 0, 0, 0]].concat());
            for sent in [
                WireError::new(error.code, "m"),
                error.clone().action(Action::Refresh),
                error,
            ] {
                assert_eq!(decode(&encode(&sent)), Ok(sent));
            }
        }
    }
}
