//! Counts the results of a procedure that works on many entries.

use crate::Error;

/// Which entries of a procedure succeeded. A procedure continues when one entry fails, so check this even if it returns `Ok`.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Outcome {
    /// The number of entries that succeeded, or that needed no change.
    pub succeeded: u64,
    /// The entries that failed, each with a name for people.
    pub failures: Vec<(String, Error)>,
    /// The number of entries that were not tried, because the procedure was cancelled or they would have failed too.
    pub skipped: u64,
}

impl Outcome {
    /// Whether no entry failed or was skipped.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.failures.is_empty() && self.skipped == 0
    }

    /// Succeeds if the outcome [is complete](Self::is_complete).
    ///
    /// # Errors
    /// The first failure, or [`ErrorCode::Interrupted`](crate::ErrorCode::Interrupted) if entries were only skipped.
    pub fn into_result(self) -> Result<(), Error> {
        match self.failures.into_iter().next() {
            Some((_, error)) => Err(error),
            None if self.skipped > 0 => Err(Error::cancelled()),
            None => Ok(()),
        }
    }

    /// Whether the last failure would affect all remaining entries too.
    pub(super) fn is_hopeless(&self) -> bool {
        self.failures.last().is_some_and(|(_, error)| error.concerns_all())
    }
}
