//! The parts of a refusal's text that depend on its facts.

use gabion_protocol::messages::master::FileVersion;
use gabion_protocol::text::count;

/// Describes a quota for bytes or for entries, and how an operation would exceed it.
pub(super) fn quota(is_bytes: bool, limit: u64, used: u64, reserved: u64, needed: u64) -> String {
    let amount = |number: u64| match is_bytes {
        true => count(number, "byte"),
        false => number.to_string(),
    };
    let limit = match limit {
        _ if is_bytes => amount(limit),
        1 => "1 file or directory".to_owned(),
        _ => format!("{limit} files and directories"),
    };
    let reserved = match reserved {
        0 => String::new(),
        _ => format!(" and {} reserved by writes in progress", amount(reserved)),
    };
    let (used, needed) = (amount(used), amount(needed));
    format!("{limit}, with {used} used{reserved}, and this operation needs {needed} more")
}

/// Names the client that has taken over a lease, if there is one.
pub(super) fn new_holder(holder: Option<&str>) -> String {
    holder.map_or_else(String::new, |holder| format!(", and {holder} now holds the lease"))
}

/// Describes what a precondition has found.
pub(super) fn version(found: Option<&FileVersion>) -> String {
    found.map_or_else(|| "nothing".to_owned(), |found| format!("version {found}"))
}
