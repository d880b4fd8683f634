//! The refusals that a feature may cause. The manual's table is the only list of them, and its phrases are [`Facts`].

use std::fmt::Display;

use rustix::io::Errno;

use crate::known::{self, Breach, Facts};

const MANUAL: &str = include_str!("../../../../../docs/reference/exceptions.md");

/// Checks that the manual allows a call with these `facts` to fail with `errno`.
#[track_caller]
pub(crate) fn check(facts: &Facts, errno: Errno, details: impl Display) {
    let facts = known::with(facts, [name(errno), "any call", "always"]);
    let holds = |cell: &str| {
        cell.split(", ")
            .any(|phrase| facts.contains(phrase.trim_matches([' ', '`'])))
    };
    let mut rows = MANUAL
        .lines()
        .filter_map(|line| line.strip_prefix('|')?.strip_suffix('|'));
    if !rows.any(|row| row.split('|').all(holds)) {
        known::report(Breach::Refusal, &facts, format!("{details}: {errno}"));
    }
}

pub(crate) fn name(errno: Errno) -> &'static str {
    match errno {
        Errno::ACCESS => "EACCES",
        Errno::DQUOT => "EDQUOT",
        Errno::FBIG => "EFBIG",
        Errno::NAMETOOLONG => "ENAMETOOLONG",
        Errno::NOENT => "ENOENT",
        Errno::ROFS => "EROFS",
        Errno::XDEV => "EXDEV",
        _ => "another error",
    }
}

pub(crate) fn errno(error: &gabion_client::Error) -> Errno {
    Errno::from_raw_os_error(error.errno())
}
