//! The failed attempts that the error of a write lists.

use std::collections::BTreeSet;

use gabion_protocol::WireError;
use gabion_protocol::ids::ServerId;

/// The latest failure of each chunkserver, the newest first. A few servers form many different chains, so a list of all chains
/// would be long and add nothing.
#[derive(Debug, Default)]
pub(super) struct Tried(Vec<Attempt>);

#[derive(Debug)]
struct Attempt {
    servers: Vec<ServerId>,
    label: String,
    message: String,
}

impl Tried {
    /// Records that `servers`, which `label` describes, have failed with `error`.
    pub(super) fn record(&mut self, servers: &[ServerId], label: String, error: &WireError) {
        let (servers, message) = (servers.to_vec(), error.message.clone());
        self.0.insert(
            0,
            Attempt {
                servers,
                label,
                message,
            },
        );
        let mut named = BTreeSet::new();
        self.0.retain(|attempt| {
            let before = named.len();
            named.extend(attempt.servers.iter().copied());
            named.len() > before
        });
    }

    /// Returns `error` with a line for each attempt, the oldest first.
    pub(super) fn add_to(&self, error: WireError) -> WireError {
        let attempts = self.0.iter().rev();
        attempts.fold(error, |error, attempt| error.tried(&attempt.label, &attempt.message))
    }
}

#[cfg(test)]
mod tests {
    use gabion_protocol::ErrorCode;

    use super::*;

    #[test]
    fn an_attempt_is_listed_only_if_it_was_the_last_for_some_server() {
        let (mut tried, error) = (Tried::default(), WireError::new(ErrorCode::Timeout, "not responding"));
        for chain in ["6", "123", "321", "245", "513", "12", "421"] {
            let servers = Vec::from_iter(chain.bytes().map(|digit| ServerId(digit.into())));
            tried.record(&servers, chain.to_owned(), &error);
        }
        let listed = Vec::from_iter(tried.add_to(error).tried.into_iter().map(|line| line.what));
        assert_eq!(listed, ["6", "513", "421"]);
    }
}
