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

use crate::context::{Context, is_absent};

/// Returns the pattern for [`matches()`] that a name in a path contains, or `None` if the name only matches itself.
pub(crate) fn pattern_of(name: &str) -> Option<String> {
    let name: Vec<char> = name.chars().collect();
    let mut pattern = String::new();
    let (mut at, mut is_pattern) = (0, false);
    while let Some(c) = name.get(at) {
        let end = match c {
            '*' | '?' => at + 1,
            '\\' if matches!(name.get(at + 1), Some('*' | '?' | '[' | '\\')) => at + 2,
            // It matches itself whatever follows, and does not make the name a pattern.
            '\\' => {
                pattern.push('\\');
                at += 1;
                continue;
            }
            '[' if is_meant(&name[at + 1..]) => set(&name, at + 1, '\0').map_or(at + 1, |(_, end)| end),
            _ => {
                if *c == '[' {
                    pattern.push('\\');
                }
                pattern.push(*c);
                at += 1;
                continue;
            }
        };
        is_pattern = true;
        pattern.extend(&name[at..end]);
        at = end;
    }
    is_pattern.then_some(pattern)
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

/// Whether a pattern matches a whole text. Slashes are characters like others.
pub(crate) fn matches(pattern: &str, text: &str) -> bool {
    let (pattern, text): (Vec<char>, Vec<char>) = (pattern.chars().collect(), text.chars().collect());
    let (mut at, mut seen) = (0, 0);
    // Where to continue if the part after the last star does not match here. Earlier stars need no second try: what
    // follows them was found as early as possible.
    let mut star = None;
    while seen < text.len() {
        if pattern.get(at) == Some(&'*') {
            at += 1;
            star = Some((at, seen));
        } else if let Some(next) = step(&pattern, at, text[seen]) {
            (at, seen) = (next, seen + 1);
        } else if let Some((after, from)) = star {
            star = Some((after, from + 1));
            (at, seen) = (after, from + 1);
        } else {
            return false;
        }
    }
    pattern[at..].iter().all(|c| *c == '*')
}

/// Returns the position after the element at `at`, if that element matches the character `c`.
fn step(pattern: &[char], at: usize, c: char) -> Option<usize> {
    match pattern.get(at)? {
        '?' => Some(at + 1),
        '\\' => (pattern.get(at + 1).unwrap_or(&'\\') == &c).then_some((at + 2).min(pattern.len())),
        '[' => match set(pattern, at + 1, c) {
            Some((is_in, end)) => is_in.then_some(end),
            // A bracket that is never closed matches itself.
            None => (c == '[').then_some(at + 1),
        },
        other => (*other == c).then_some(at + 1),
    }
}

/// Returns whether the set that begins at `at` contains the character `c`, and where the set ends. `None` if it does
/// not end.
fn set(pattern: &[char], at: usize, c: char) -> Option<(bool, usize)> {
    let negated = matches!(pattern.get(at), Some('!' | '^'));
    let first = at + usize::from(negated);
    let mut at = first;
    let mut is_in = false;
    loop {
        let low = *pattern.get(at)?;
        if low == ']' && at > first {
            return Some((is_in != negated, at + 1));
        }
        let high = match (pattern.get(at + 1), pattern.get(at + 2)) {
            (Some('-'), Some(high)) if *high != ']' => {
                at += 2;
                *high
            }
            _ => low,
        };
        is_in |= (low..=high).contains(&c);
        at += 1;
    }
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
    pattern: &str,
    is_last: bool,
    found: &mut Vec<FsPath>,
) -> Result<(), Error> {
    let mut take = |entry: Entry| {
        let hidden = entry.name.starts_with('.') && !pattern.starts_with('.');
        if !hidden && (is_last || !entry.is_file()) && matches(pattern, &entry.name) {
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
            yes.iter()
                .for_each(|yes| assert!(matches(&pattern, yes), "{name} {yes}"));
            no.iter().for_each(|no| assert!(!matches(&pattern, no), "{name} {no}"));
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
                let _ = matches(&pattern, &name);
            }
        }
    }
}
