//! Patterns that say which names of a tree are left out. They mean what they mean to rsync's `--exclude`.
//!
//! The first pattern that matches decides, and what none matches is taken. A pattern matches the end of a path, from a
//! name on; with a slash at its beginning, it matches the whole path below the root of the tree. With a slash at its
//! end, it only matches directories.

mod file;
mod wildcard;

use gabion_protocol::ErrorCode;

use crate::Error;
use wildcard::Wildcard;

/// The part of a path that a pattern must match.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Scope {
    /// All of it.
    Whole,
    /// All of it, after a slash. So `**/a` also matches an `a` at the top of the tree.
    Rooted,
    /// This many names at its end.
    Names(usize),
    /// Any number of names at its end.
    AnyEnd,
}

/// A parsed pattern.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Pattern {
    /// The pattern as the user wrote it.
    text: String,
    wildcard: Wildcard,
    scope: Scope,
    is_for_directories: bool,
    excludes: bool,
}

impl Pattern {
    /// Whether it matches an entry. `slashed` is the path of the entry with a slash before and after it.
    fn matches(&self, slashed: &[u8], is_directory: bool) -> bool {
        if self.is_for_directories && !is_directory {
            return false;
        }
        // With the slash after it, a directory matches `directory/***`.
        let keeps_slash = is_directory && self.text.trim_end_matches('/').ends_with("***");
        let path = &slashed[..slashed.len() - usize::from(!keeps_slash)];
        let slashes = (0..path.len()).rev().filter(|at| path[*at] == b'/');
        let mut ends = slashes.map(|at| &path[at + 1..]);
        match self.scope {
            Scope::Whole => self.wildcard.matches(&path[1..]),
            Scope::Rooted => self.wildcard.matches(path),
            Scope::Names(count) => ends.nth(count - 1).is_some_and(|end| self.wildcard.matches(end)),
            Scope::AnyEnd => ends.any(|end| self.wildcard.matches(end)),
        }
    }

    /// Whether its first name may be meant for the directory `name`, and more names follow. A wildcard counts only in a
    /// pattern that excludes, where a misunderstanding would transfer a file that was meant to stay.
    fn begins_with(&self, name: &str) -> bool {
        let first = self.text.trim_matches('/').split_once('/');
        first.is_some_and(|(first, _)| first == name || (self.excludes && first.contains(['*', '?'])))
    }
}

/// One step of a filter.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Rule {
    /// Includes or excludes what a pattern matches.
    Match(Pattern),
    /// Discards the rules before it.
    Clear,
}

impl Rule {
    /// Parses an argument or a line into the rules that it stands for. `excludes` applies unless `text` begins with `+ `
    /// or `- `.
    ///
    /// # Errors
    /// The reason why the pattern is malformed or could not match anything.
    fn parse(text: &str, excludes: bool) -> Result<Vec<Self>, String> {
        let (text, excludes) = match text.split_at_checked(2) {
            _ if text == "!" => return Ok(vec![Self::Clear]),
            Some(("+ ", pattern)) => (pattern, false),
            Some(("- ", pattern)) => (pattern, true),
            _ => (text, excludes),
        };
        let pattern = text.strip_suffix('/').unwrap_or(text);
        let names = pattern.strip_prefix('/').unwrap_or(pattern);
        if names.split('/').any(|name| matches!(name, "" | "." | "..")) {
            return Err(format!(
                "the pattern {text:?} can never match, because a path component cannot be empty, \".\" or \"..\""
            ));
        }
        let scope = if pattern.starts_with('/') {
            Scope::Whole
        } else if pattern.starts_with("**") {
            Scope::Rooted
        } else if pattern.contains("**") {
            Scope::AnyEnd
        } else {
            Scope::Names(pattern.split('/').count())
        };
        let wildcards = readings(names).map_err(|why| format!("cannot use the pattern {text}: {why}"))?;
        let rule = |wildcard| {
            Self::Match(Pattern {
                text: text.to_owned(),
                wildcard,
                scope,
                is_for_directories: text.ends_with('/'),
                excludes,
            })
        };
        Ok(wildcards.into_iter().map(rule).collect())
    }
}

/// Returns the ways to read `pattern`. There are two if it has a backslash and no wildcard: rsync then takes the
/// backslash literally, while users who write `my\ file` or `\#notes` mean an escape.
fn readings(pattern: &str) -> Result<Vec<Wildcard>, String> {
    let escaped = Wildcard::parse(pattern)?;
    if pattern.contains(['*', '?', '[']) || !pattern.contains('\\') {
        return Ok(vec![escaped]);
    }
    let mut after_backslashes = pattern.split(r"\\").flat_map(|part| part.split('\\').skip(1));
    if after_backslashes.any(|rest| rest.starts_with(|c: char| c.is_alphanumeric() || matches!(c, '.' | '_'))) {
        return Err(r"a backslash does not separate directories; use `/`, or `\\` to match a backslash".to_owned());
    }
    Ok(vec![escaped, Wildcard::literal(pattern)])
}

/// Patterns in rsync's syntax that select the entries of a tree. The first pattern that matches an entry decides, and
/// entries that match none are included.
///
/// ```
/// # use gabion_client::procedures::Filter;
/// let filter = Filter::default().include("keep.log")?.exclude("*.log")?;
/// assert!(filter.excludes("logs/a.log", false) && !filter.excludes("logs/keep.log", false));
/// # Ok::<_, gabion_client::Error>(())
/// ```
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Filter {
    patterns: Vec<Pattern>,
    /// Whether it discards the patterns of a filter that it is appended to, because it contained the rule `!`.
    clears: bool,
}

impl Filter {
    fn new(rules: Vec<Rule>) -> Self {
        let mut filter = Self::default();
        for rule in rules {
            match rule {
                Rule::Match(pattern) => filter.patterns.push(pattern),
                Rule::Clear => (filter.patterns, filter.clears) = (Vec::new(), true),
            }
        }
        filter
    }

    /// Appends a pattern that excludes the entries that it matches.
    ///
    /// # Errors
    /// [`ErrorCode::InvalidArgument`] if the pattern is malformed or can never match.
    pub fn exclude(self, pattern: &str) -> Result<Self, Error> {
        self.with_rules(Rule::parse(pattern, true))
    }

    /// Appends a pattern that includes the entries that it matches, even if a later pattern excludes them.
    ///
    /// # Errors
    /// As [`Self::exclude`].
    pub fn include(self, pattern: &str) -> Result<Self, Error> {
        self.with_rules(Rule::parse(pattern, false))
    }

    /// Appends the patterns in `content`, the bytes of a file in the format of `--exclude-from`.
    ///
    /// # Errors
    /// [`ErrorCode::InvalidArgument`], with the number of the first line that is wrong.
    pub fn exclude_from(self, content: &[u8]) -> Result<Self, Error> {
        self.with_rules(file::parse(content))
    }

    /// Appends the patterns of `later`.
    #[must_use]
    pub fn append(mut self, later: Self) -> Self {
        if later.clears {
            return later;
        }
        self.patterns.extend(later.patterns);
        self
    }

    fn with_rules(self, rules: Result<Vec<Rule>, String>) -> Result<Self, Error> {
        let rules = rules.map_err(|why| Error::new(ErrorCode::InvalidArgument, why))?;
        Ok(self.append(Self::new(rules)))
    }

    /// Whether the entry `name`, a path relative to the root of its tree, is excluded with everything below it.
    #[must_use]
    pub fn excludes(&self, name: impl AsRef<[u8]>, is_directory: bool) -> bool {
        self.first_match(name.as_ref(), is_directory)
            .is_some_and(|pattern| pattern.excludes)
    }

    /// Whether a directory that the user has named as a source is left out. A pattern that matches everything does not
    /// count, so that `--include '*.jpg' --exclude '*'` takes the pictures from that directory.
    pub(crate) fn excludes_source(&self, name: &str) -> bool {
        self.first_match(name.as_bytes(), true)
            .is_some_and(|pattern| pattern.excludes && pattern.text.contains(|c| !matches!(c, '*' | '/')))
    }

    /// Looks for a pattern that begins with `root`, the name of a tree, and that would decide differently about one of
    /// `entries` if their paths began with `root` too. Returns the pattern and the entry.
    pub(crate) fn starts_above<'a>(
        &self,
        root: &str,
        entries: impl Iterator<Item = (&'a String, bool)>,
    ) -> Option<(&str, &'a str)> {
        self.patterns.iter().find(|pattern| pattern.begins_with(root))?;
        let mut entries = entries.filter(|(name, _)| !name.is_empty());
        entries.find_map(|(name, is_directory)| {
            let pattern = self.first_match(format!("{root}/{name}").as_bytes(), is_directory)?;
            let differs = pattern.begins_with(root) && pattern.excludes != self.excludes(name, is_directory);
            differs.then_some((pattern.text.as_str(), name.as_str()))
        })
    }

    fn first_match(&self, name: &[u8], is_directory: bool) -> Option<&Pattern> {
        if self.patterns.is_empty() {
            return None;
        }
        let slashed = [b"/", name, b"/"].concat();
        self.patterns
            .iter()
            .find(|pattern| pattern.matches(&slashed, is_directory))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Patterns to exclude; those after a `+` are included.
    fn filter(patterns: &[&str]) -> Filter {
        let rules = patterns.iter().flat_map(|pattern| match pattern.strip_prefix('+') {
            Some(pattern) => Rule::parse(pattern, false).unwrap(),
            None => Rule::parse(pattern, true).unwrap(),
        });
        Filter::new(rules.collect())
    }

    #[test]
    fn patterns_match_as_users_of_rsync_expect() {
        // Names that end in a slash are directories.
        for (pattern, yes, no) in [
            ("*.o", &["a.o", "d/a.o", "d/e/.o", "a.o/"][..], &["a.out", "a.o/b"][..]),
            ("/a", &["a", "a/"], &["d/a", "ab"]),
            ("cache/", &["cache/", "d/cache/"], &["cache", "d/cache"]),
            ("/d/*", &["d/a", "d/b/"], &["d/b/c", "d", "e/d/a"]),
            ("/d/**", &["d/a", "d/b/c"], &["d", "e/d/a"]),
            ("d/a", &["d/a", "x/d/a"], &["xd/a", "a"]),
            ("**/a", &["a", "d/e/a"], &["ba"]),
            ("/d/**/a", &["d/e/a", "d/e/f/a"], &["d/ea"]),
            ("a?[0-9]", &["ab1", "d/ab2"], &["a/1", "abc"]),
            ("\\*", &["*"], &["a"]),
            ("d/***", &["d/", "d/a", "x/d/a/b"], &["d", "da"]),
            ("[[:digit:]x]", &["7", "x"], &["d", ":"]),
            ("- a", &["a"], &["- a"]),
            (r"my\ file", &["my file", r"my\ file"], &["my"]),
            (r"a\\b", &[r"a\b"], &["ab"]),
        ] {
            let filter = filter(&[pattern]);
            let excludes = |name: &str| filter.excludes(name.trim_end_matches('/'), name.ends_with('/'));
            yes.iter().for_each(|name| assert!(excludes(name), "{pattern} {name}"));
            no.iter().for_each(|name| assert!(!excludes(name), "{pattern} {name}"));
        }
    }

    #[test]
    fn the_first_match_decides() {
        let keep_one = filter(&["+keep.log", "*.log"]);
        assert!(keep_one.excludes("a.log", false) && !keep_one.excludes("d/keep.log", false));
        let all = filter(&["*.log", "+keep.log"]);
        assert!(all.excludes("keep.log", false));
        let only_pictures = filter(&["+*/", "+*.jpg", "*"]);
        assert!(!only_pictures.excludes("d", true) && !only_pictures.excludes("d/a.jpg", false));
        assert!(only_pictures.excludes("d/a.txt", false) && only_pictures.excludes("d", false));
        assert!(!Filter::default().excludes("a", false));
    }

    #[test]
    fn patterns_that_match_nothing_are_refused() {
        for text in [
            "",
            "/",
            "//",
            "a//b",
            "./a",
            "../a",
            "a/..",
            "- ",
            "[a",
            "[[:word:]]",
            &"*a".repeat(17),
            "[ä]",
            r"a\b",
            r"a\",
        ] {
            assert!(Rule::parse(text, true).is_err(), "{text:?}");
        }
    }
}
