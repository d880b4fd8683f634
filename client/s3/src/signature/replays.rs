//! Refuses a change that was recorded on the network and is sent again while its signature is valid.
//!
//! A signature has no nonce: a client that makes the same request twice within a second signs both alike, and some clients
//! repeat a request whose answer they lost without signing it again. So a signature is spent only when a client
//! would have stopped waiting for its answer. Presigned URLs are made to be used many times, and reads change nothing.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::time::Duration;

use hyper::http::request::Parts;
use s3s::{S3Result, s3_error};

/// Signatures in one generation, which has 4 MiB then.
const GENERATION_MAX: usize = 200_000;

/// A hash of a signature. The verifiers accept only one spelling of each signature.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct Signature(u64);

impl Signature {
    /// Returns `None` unless the request with this `signature` changes something and is signed in its headers.
    pub(crate) fn of_change(head: &Parts, signature: &str) -> Option<Self> {
        let is_single_use = !head.method.is_safe() && head.headers.contains_key("authorization");
        is_single_use.then(|| Self(BuildHasherDefault::<DefaultHasher>::default().hash_one(signature)))
    }
}

/// The signatures of the last requests that succeeded, each with the last second in which it is accepted.
#[derive(Debug, Default)]
pub(crate) struct SpentSignatures {
    young: HashMap<Signature, u64>,
    old: HashMap<Signature, u64>,
}

impl SpentSignatures {
    /// Fails with `AccessDenied` if `signature` is spent at the monotonic time `now`.
    pub(crate) fn check(&self, signature: Signature, now: Duration) -> S3Result {
        match self.last_second(signature) {
            Some(last) if now.as_secs() > last => Err(s3_error!(
                AccessDenied,
                "A request with this signature has already been processed. To repeat the request, sign it again."
            )),
            _ => Ok(()),
        }
    }

    /// Records that a request has succeeded, and may be repeated `until` then. A repetition does not prolong that.
    pub(crate) fn spend(&mut self, signature: Signature, until: Duration) {
        let last = self.last_second(signature).unwrap_or(until.as_secs());
        if self.young.len() >= GENERATION_MAX {
            self.old = std::mem::take(&mut self.young);
        }
        self.young.insert(signature, last);
    }

    fn last_second(&self, signature: Signature) -> Option<u64> {
        self.young.get(&signature).or_else(|| self.old.get(&signature)).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_signatures_stay_spent_in_bounded_memory() {
        let (mut spent, at, count) = (SpentSignatures::default(), Duration::from_secs, GENERATION_MAX as u64);
        (0..=2 * count).for_each(|number| spent.spend(Signature(number), at(13)));
        assert!(spent.check(Signature(count), at(13)).is_ok());
        spent.spend(Signature(count), at(16));
        assert!(spent.check(Signature(count), at(14)).is_err());
        assert!(spent.check(Signature(count + 1), at(14)).is_err());
        assert!(spent.check(Signature(0), at(14)).is_ok(), "it is forgotten");
    }
}
