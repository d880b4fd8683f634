//! Broken promises, and the list of those that are known and await a fix.
//!
//! A seed continues after a known failure. Give each entry all the facts that cause it, so that it hides no other fault, and delete
//! it together with the fault.

use std::collections::BTreeSet;
use std::fmt::Display;

/// The beginning of the log message that names a known failure.
pub(crate) const COUNTER: &str = "known failure: ";

/// Phrases that describe a call and its circumstances, such as `rename`, `versions` and `the change does not fit the quota`.
pub(crate) type Facts = BTreeSet<&'static str>;

/// The ways in which a promise to users can be broken.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Breach {
    MissingEntry,
    ExtraEntry,
    WrongContent,
    WrongPermissions,
    /// Somebody can read more than before, although the user has not asked for that and was not warned.
    WiderAccess,
    /// A call has failed, although neither a fault nor the manual's table of exceptions explains that.
    Refusal,
    /// A file cannot be brought back.
    Unrecoverable,
    /// The space or the writes are out of proportion to what users have done.
    Waste,
    /// Health or another report hides something that users rely on.
    WrongReport,
}

pub(crate) struct Known {
    pub(crate) name: &'static str,
    breach: Breach,
    /// All of these must hold.
    facts: &'static [&'static str],
}

pub(crate) const ALL: &[Known] = &[];

/// Fails the seed, unless this failure is known.
#[track_caller]
pub(crate) fn report(breach: Breach, facts: &Facts, details: impl Display) {
    let matches = |known: &&Known| known.breach == breach && known.facts.iter().all(|fact| facts.contains(fact));
    match ALL.iter().find(matches) {
        Some(known) => tracing::warn!(%details, "{COUNTER}{}", known.name),
        None => panic!("{breach:?}: {details}\nthe facts are {facts:?}"),
    }
}

/// Returns `facts` together with `more`.
pub(crate) fn with(facts: &Facts, more: impl IntoIterator<Item = &'static str>) -> Facts {
    facts.iter().copied().chain(more).collect()
}
