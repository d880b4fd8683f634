//! Encodes the step that has failed and the reason as the one text of an error: `cannot STEP: REASON`.

use crate::error::WireError;

impl WireError {
    /// Returns the step that has failed, such as `cannot write /logs/a`, if the error names one. Use it only to word messages.
    #[must_use]
    pub fn step(&self) -> Option<&str> {
        let step = self.message.split(": ").next();
        step.filter(|step| step.starts_with("cannot "))
    }

    /// Returns the message without its [step](Self::step). A step that has no reason stays.
    #[must_use]
    pub fn reason(&self) -> &str {
        let rest = self.step().and_then(|step| self.message.get(step.len() + 2..));
        rest.filter(|reason| !reason.is_empty()).unwrap_or(&self.message)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ErrorCode;

    #[test]
    fn a_message_may_have_a_step_a_reason_or_both() {
        for (message, step, reason) in [
            (
                "cannot list /a: gone: for good",
                Some("cannot list /a"),
                "gone: for good",
            ),
            ("cannot list /a", Some("cannot list /a"), "cannot list /a"),
            ("m1: cannot list /a", None, "m1: cannot list /a"),
        ] {
            let error = WireError::new(ErrorCode::NotFound, message);
            assert_eq!((error.step(), error.reason()), (step, reason));
        }
    }
}
