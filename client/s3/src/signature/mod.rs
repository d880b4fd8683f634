//! Verifies signatures, with one module for each version. [`crate::forms`] uses the same two modules.

pub(crate) mod replays;
#[cfg(test)]
mod tests;
pub(crate) mod version2;
pub(crate) mod version4;

use s3s::{S3Result, s3_error};

/// Fails if the time of a request is further from ours than S3 allows.
fn check_skew(skew_ms: u64) -> S3Result {
    const TOO_FAR: &str = "The time of the request is more than 15 minutes from the gateway's time.";
    (skew_ms <= 15 * 60 * 1000).ok_or_else(|| s3_error!(RequestTimeTooSkewed, "{TOO_FAR}"))
}
