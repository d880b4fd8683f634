//! The limits that operators have set for client keys. All times are arguments, and are monotonic.
//!
//! A limit is stored as text among the cluster's settings, because only the leader interprets it.

use std::collections::BTreeMap;
use std::time::Duration;

use gabion_protocol::messages::master::KeyLimit;

/// Begins the name of a key's setting.
const PREFIX: &str = "key_limit.";
/// A key that has been idle may send the requests of this much time at once.
const BURST: Duration = Duration::from_secs(1);
/// A request is refused if it would have to be delayed for longer. It may still have to wait for a turn afterwards.
const DELAY_MAX: Duration = Duration::from_millis(500);

/// Returns the name and the value of the setting that stores `limit` for the key `name`.
pub(super) fn setting(name: &str, limit: KeyLimit) -> (String, Option<String>) {
    let value = match limit.requests_per_second {
        Some(rate) => format!("{} {rate}", limit.share),
        None => limit.share.to_string(),
    };
    (format!("{PREFIX}{name}"), (limit != KeyLimit::NONE).then_some(value))
}

/// Returns the limits among `settings`, by the name of the key.
pub(super) fn stored(settings: &BTreeMap<String, String>) -> BTreeMap<String, KeyLimit> {
    let parse = |(setting, value): (&String, &String)| {
        let mut numbers = value.split(' ');
        let limit = KeyLimit {
            share: numbers.next()?.parse().ok()?,
            requests_per_second: numbers.next().and_then(|rate| rate.parse().ok()),
        };
        Some((setting.strip_prefix(PREFIX)?.to_owned(), limit))
    };
    settings.iter().filter_map(parse).collect()
}

/// The limits in effect. Each comes with the time up to which its key has used its allowance.
#[derive(Debug, Default)]
pub(crate) struct Limits(BTreeMap<String, (KeyLimit, Duration)>);

impl Limits {
    /// Puts the limits among `settings` into effect.
    pub(crate) fn load(&mut self, settings: &BTreeMap<String, String>) {
        let limits = stored(settings).into_iter();
        self.0 = limits.map(|(name, limit)| (name, (limit, Duration::ZERO))).collect();
    }

    pub(super) fn of(&self, name: &str) -> KeyLimit {
        self.0.get(name).map_or(KeyLimit::NONE, |(limit, _)| *limit)
    }

    /// Counts `requests` of the key `name`, and returns for how long they must be delayed; `None` if they are refused.
    pub(super) fn pace(&mut self, name: &str, requests: u64, now: Duration) -> Option<Duration> {
        let capped = self.0.get_mut(name);
        let Some((rate, used_until)) = capped.and_then(|(limit, used)| Some((limit.requests_per_second?, used))) else {
            return Some(Duration::ZERO);
        };
        let start = now.saturating_sub(BURST).max(*used_until);
        let delay = Some(start.saturating_sub(now)).filter(|delay| *delay <= DELAY_MAX)?;
        *used_until = start + Duration::from_secs(requests) / rate.get();
        Some(delay)
    }
}

#[cfg(test)]
mod tests {
    use std::num::NonZeroU32;

    use super::*;

    #[test]
    fn golden_settings() {
        let stored_as = |share, rate| {
            let limit = KeyLimit {
                share,
                requests_per_second: NonZeroU32::new(rate),
            };
            let (name, value) = setting("ci.a", limit);
            let other = ("timing.lost".to_owned(), "15".to_owned());
            let settings = BTreeMap::from([(name.clone(), value.clone()?), other]);
            assert_eq!(stored(&settings), BTreeMap::from([("ci.a".to_owned(), limit)]));
            Some(format!("{name}={}", value?))
        };
        assert_eq!(stored_as(25, 0).unwrap(), "key_limit.ci.a=25");
        assert_eq!(stored_as(100, 7).unwrap(), "key_limit.ci.a=100 7");
        assert_eq!(stored_as(100, 0), None);
    }
}
