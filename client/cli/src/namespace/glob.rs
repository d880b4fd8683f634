//! Patterns for names: `*` and `?` match any characters, `[a-z]` one character of a set, `[!a]` one that is not in the
//! set, and `\` makes the next character match itself.
//!
//! In a path, brackets are part of a name unless they begin with a range or with `!`. People have files like
//! `report[1].csv` and `song [live].ogg`, and a command that names one which does not exist must not affect
//! `report1.csv`.

use gabion_client::procedures::parts::find_or_nothing;
use gabion_client::terminal::{Failure, Tally};
use gabion_client::{Entry, Error};
use gabion_protocol::{ErrorCode, FsPath};
use glob::Pattern;

use crate::context::{Context, is_absent};

/// Returns the pattern that a name in a path contains, or `None` if the name only matches itself.
pub(crate) fn pattern_of(name: &str) -> Option<Pattern> {
    let (pattern, has_wildcards) = translate(name, is_meant);
    has_wildcards.then_some(pattern)
}

/// Whether a pattern matches a whole text. Slashes are characters like others, and every pair of brackets is a set.
pub(crate) fn matches(pattern: &str, text: &str) -> bool {
    translate(pattern, |_| true).0.matches(text)
}

/// Whether a bracket before `inside` begins a set: with a range, with `!`, or with a wildcard that is to match itself.
fn is_meant(inside: &[char]) -> bool {
    match inside {
        ['!' | '^', _, rest @ ..] => rest.contains(&']'),
        ['*' | '?' | '[', ']', ..] => true,
        [low, '-', high, rest @ ..] => {
            low.is_alphanumeric() && high.is_alphanumeric() && low < high && rest.contains(&']')
        }
        _ => false,
    }
}

/// Translates `text` for the `glob` crate, which has no backslash and refuses what a shell takes literally. `is_set` says whether
/// a bracket begins a set, given what follows it. Also returns whether `text` has a wildcard, even an escaped one.
fn translate(text: &str, is_set: fn(&[char]) -> bool) -> (Pattern, bool) {
    let text = Vec::from_iter(text.chars());
    let (mut pattern, mut rest, mut has_wildcards) = (String::new(), &text[..], false);
    loop {
        let (piece, length) = match rest {
            [] => return (Pattern::new(&pattern).expect("the translation is valid"), has_wildcards),
            ['*', '*', ..] => (String::new(), 1),
            [wildcard @ ('*' | '?'), ..] => (wildcard.to_string(), 1),
            ['\\', literal, ..] => (Pattern::escape(&literal.to_string()), 2),
            ['[', inside @ ..] if is_set(inside) => set(inside).unwrap_or_else(|| (Pattern::escape("["), 1)),
            [literal, ..] => (Pattern::escape(&literal.to_string()), 1),
        };
        has_wildcards |= matches!(
            rest[..length],
            ['*' | '?'] | ['\\', '*' | '?' | '[' | '\\'] | ['[', _, ..]
        );
        pattern += &piece;
        rest = &rest[length..];
    }
}

/// Translates the set whose opening bracket precedes `inside`, and returns its length too. Returns `None` if it does not end.
fn set(inside: &[char]) -> Option<(String, usize)> {
    let (negation, members) = match inside {
        ['!' | '^', members @ ..] => ("!", members),
        members => ("", members),
    };
    // The first member may be a closing bracket.
    let end = 1 + members.iter().skip(1).position(|member| *member == ']')?;
    let members = String::from_iter(&members[..end]);
    Some((format!("[{negation}{members}]"), negation.len() + end + 2))
}

/// Returns the paths that the arguments `paths` name. If an argument is a pattern, and not the path of something
/// itself, these are all paths that match, in name order. A pattern without a match is a failure.
pub(crate) async fn expand(context: &Context, paths: &[FsPath], tally: &mut Tally) -> Vec<FsPath> {
    expand_with(context, paths, false, tally).await
}

/// Returns the paths as [`expand`] does, but if `may_miss`, a pattern without a match counts as a success.
pub(crate) async fn expand_with(context: &Context, paths: &[FsPath], may_miss: bool, tally: &mut Tally) -> Vec<FsPath> {
    let mut all = Vec::new();
    for path in paths {
        if tally.is_hopeless() {
            tally.skipped();
            continue;
        }
        match expand_one(context, path).await {
            Ok(mut found) => all.append(&mut found),
            Err(failure) if may_miss && failure.is(ErrorCode::NotFound) => tally.succeeded(),
            Err(failure) => tally.failed(path.as_str(), failure),
        }
    }
    all
}

/// Returns the paths that one argument names.
pub(crate) async fn expand_one(context: &Context, path: &FsPath) -> Result<Vec<FsPath>, Failure> {
    if path.names().all(|name| pattern_of(name).is_none()) {
        return Ok(vec![path.clone()]);
    }
    match find_or_nothing(&context.client, path).await {
        Ok(Some(_)) => return Ok(vec![path.clone()]),
        // Taken literally, `/teams/*` lies outside a grant on `/teams/a`.
        Err(error) if error.code() != ErrorCode::WrongRole => return Err(error.into()),
        Ok(None) | Err(_) => {}
    }
    // As in a shell, a pattern does not match what the user may not see. A denial is reported only if nothing matches.
    let mut denial = None;
    let mut found = vec![FsPath::root()];
    for (depth, name) in path.names().enumerate() {
        let is_last = depth + 1 == path.names().count();
        let mut next = Vec::new();
        for directory in &found {
            let searched = if let Some(pattern) = pattern_of(name) {
                children(context, directory, &pattern, is_last, &mut next).await
            } else {
                let path = directory.join(name).map_err(Error::from)?;
                let entry = find_or_nothing(&context.client, &path).await;
                entry.map(|entry| next.extend(entry.map(|_| path)))
            };
            match searched {
                Err(error) if error.code() == ErrorCode::WrongRole => denial = denial.or(Some(error)),
                searched => searched?,
            }
        }
        found = next;
    }
    if !found.is_empty() {
        return Ok(found);
    }
    let help = "use `gabion list` to see which paths exist";
    let no_match = || Failure::code(ErrorCode::NotFound, format!("no path matches {path}"), help);
    Err(denial.map_or_else(no_match, Failure::from))
}

/// Adds the entries of a directory that match: all of them at the end of a path, only directories before it. As in a
/// shell, a name that begins with a dot is matched only by a pattern that does too.
async fn children(
    context: &Context,
    directory: &FsPath,
    pattern: &Pattern,
    is_last: bool,
    found: &mut Vec<FsPath>,
) -> Result<(), Error> {
    let mut take = |entry: Entry| {
        let hidden = entry.name.starts_with('.') && !pattern.as_str().starts_with('.');
        if !hidden && (is_last || !entry.is_file()) && pattern.matches(&entry.name) {
            found.push(directory.join(&entry.name)?);
        }
        Ok(())
    };
    match context.list(directory, &mut take).await {
        // It was removed or replaced after its name was read, or is a symlink that leads to no directory.
        Err(error) if is_absent(&error) || error.code() == ErrorCode::LimitExceeded => Ok(()),
        listed => listed,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn patterns_match_as_in_a_shell() {
        for (pattern, yes, no) in [
            ("*", &["", "a", "a.b"][..], &[][..]),
            ("a*b*c", &["abc", "aXbYc", "abcbc"], &["ab", "abcd", "bc"]),
            ("?", &["a", "ü"], &["", "ab"]),
            ("[a-c]x", &["ax", "cx"], &["dx", "x", "a"]),
            ("[!a-c]x", &["dx"], &["ax", "x"]),
            ("[]a]", &["]", "a"], &["b"]),
            ("[a-]", &["a", "-"], &["b"]),
            ("[ab", &["[ab"], &["a", "b"]),
            ("\\*", &["*"], &["a", "\\*"]),
            ("a\\", &["a\\"], &["a"]),
            ("*.txt", &["a.txt", ".txt"], &["a.txt2", "txt"]),
        ] {
            for name in yes {
                assert!(matches(pattern, name), "{pattern} {name}");
            }
            for name in no {
                assert!(!matches(pattern, name), "{pattern} {name}");
            }
        }
        // A pattern made to take for ever does not.
        assert!(!matches(&"*a".repeat(100), &("a".repeat(250) + "b")));
    }

    /// What a name in a path reaches if nothing has exactly that name.
    #[test]
    fn brackets_of_names_are_no_sets() {
        for name in [
            "report[1].csv",
            "song [live].ogg",
            "[2026-12-20]",
            "[z-a]",
            "[]",
            "[!]",
            "[a-z",
            "a\\b",
            "plain",
        ] {
            assert_eq!(pattern_of(name), None, "{name}");
        }
        for (name, yes, no) in [
            ("report[1]*", &["report[1].csv"][..], &["report1.csv"][..]),
            ("?[x]", &["a[x]"], &["ax"]),
            ("log-[0-9]", &["log-7"], &["log-x", "log-[0-9]"]),
            ("[A-Za-z0-9_]", &["_", "b"], &["-"]),
            ("[!a]", &["b"], &["a"]),
            ("a[*]b", &["a*b"], &["acb"]),
            ("a\\*b", &["a*b"], &["acb"]),
            ("my\\ log*", &["my log.1"], &["my\\ log.1"]),
        ] {
            let pattern = pattern_of(name).unwrap_or_else(|| panic!("{name} is a pattern"));
            yes.iter().for_each(|yes| assert!(pattern.matches(yes), "{name} {yes}"));
            no.iter().for_each(|no| assert!(!pattern.matches(no), "{name} {no}"));
        }
    }

    /// The definition, without a thought for time.
    fn naive(pattern: &[char], name: &[char]) -> bool {
        match (pattern.split_first(), name.split_first()) {
            (None, None) => true,
            (Some(('*', rest)), next) => naive(rest, name) || next.is_some_and(|(_, name)| naive(pattern, name)),
            (Some((p, pattern)), Some((c, name))) if *p == '?' || p == c => naive(pattern, name),
            _ => false,
        }
    }

    proptest! {
        #[test]
        fn stars_match_as_defined(pattern in "[ab/?*]{0,8}", name in "[ab/]{0,8}") {
            let (p, n): (Vec<_>, Vec<_>) = (pattern.chars().collect(), name.chars().collect());
            prop_assert_eq!(matches(&pattern, &name), naive(&p, &n));
        }

        #[test]
        fn any_pattern_gives_an_answer(pattern in ".{0,20}", name in ".{0,20}") {
            let _ = matches(&pattern, &name);
            if let Some(pattern) = pattern_of(&pattern) {
                let _ = pattern.matches(&name);
            }
        }
    }
}
