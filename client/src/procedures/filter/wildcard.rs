//! Wildcards as rsync matches them: `*`, `**`, `?`, `[…]` with ranges and named classes, and `\`.
//!
//! As in rsync, they match bytes and not characters. Only `**` and a slash itself match a slash.

use gix_glob::wildmatch::Mode;

/// The most stars in a pattern. This bounds the number of alternatives, and the depth to which `gix_glob` recurses.
const STARS_MAX: usize = 16;
const CLASSES: [&str; 12] = [
    "alnum", "alpha", "blank", "cntrl", "digit", "graph", "lower", "print", "punct", "space", "upper", "xdigit",
];

/// A pattern, as alternatives in Git's syntax.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Wildcard(Vec<String>);

impl Wildcard {
    /// Returns the pattern that matches only `text`, which has no wildcards.
    pub(super) fn literal(text: &str) -> Self {
        Self(vec![text.replace('\\', r"\\")])
    }

    /// Parses `text`.
    ///
    /// # Errors
    /// The reason why `text` is malformed. rsync accepts such a pattern, and silently matches nothing or something else.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        if text.matches('*').count() > STARS_MAX {
            return Err(format!("it has more than {STARS_MAX} stars"));
        }
        let (mut alternatives, mut rest) = (vec![String::new()], text);
        while !rest.is_empty() {
            let token;
            (token, rest) = split_token(rest)?;
            if token.starts_with("**") {
                // For Git, `**` must be a whole name, and may stand for no directory at all.
                let both = |start: &String| [format!("{start}*"), format!("{start}*/**/*")];
                alternatives = alternatives.iter().flat_map(both).collect();
            } else {
                alternatives.iter_mut().for_each(|start| start.push_str(&token));
            }
        }
        Ok(Self(alternatives))
    }

    /// Whether the pattern matches all of `path`.
    pub(super) fn matches(&self, path: &[u8]) -> bool {
        let matches =
            |pattern: &String| gix_glob::wildmatch(pattern.as_str().into(), path.into(), Mode::NO_MATCH_SLASH_LITERAL);
        self.0.iter().any(matches)
    }
}

/// Splits a character, an escape, a run of stars or a set from the beginning of `text`.
fn split_token(text: &str) -> Result<(String, &str), String> {
    let mut characters = text.chars();
    let rest = match characters.next() {
        Some('[') => return split_set(characters.as_str()),
        Some('*') => text.trim_start_matches('*'),
        Some('\\') if characters.next().is_none() => {
            return Err(
                r"it ends with a backslash; use `/` to separate directories, or `\\` to match a backslash".into(),
            );
        }
        _ => characters.as_str(),
    };
    Ok((text[..text.len() - rest.len()].to_owned(), rest))
}

/// Splits a set from the `text` after its opening bracket, and spells it so that `gix_glob` reads it as rsync does.
fn split_set(text: &str) -> Result<(String, &str), String> {
    let mut rest = text.strip_prefix(['!', '^']).unwrap_or(text);
    let mut set = format!("[{}", &text[..text.len() - rest.len()]);
    loop {
        let class = rest
            .split_once(']')
            .and_then(|(class, _)| class.strip_circumfix("[:", ':'));
        let length = match (class, rest.strip_prefix('\\').unwrap_or(rest).chars().next()) {
            (Some(name), _) if CLASSES.contains(&name) => name.len() + "[::]".len(),
            (Some(name), _) => return Err(format!("`[:{name}:]` is not a character class")),
            (_, Some(member)) if member.is_ascii() => 1 + usize::from(rest.starts_with('\\')),
            (_, Some(_)) => {
                return Err(
                    r"`[…]` can contain only ASCII characters; use separate patterns, or `\[` for a literal bracket"
                        .into(),
                );
            }
            (_, None) => return Err(r"it has a `[` with no closing `]`; use `\[` to match a literal bracket".into()),
        };
        set += match &rest[..length] {
            "[" => r"\[",
            "[:space:]" => " - \t-\r",
            "[:blank:]" => " - \t-\t",
            member => member,
        };
        rest = &rest[length..];
        if let Some(after) = rest.strip_prefix(']') {
            return Ok((set + "]", after));
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// The definition of stars, without a thought for time.
    fn naive(pattern: &[u8], path: &[u8]) -> bool {
        let stars = pattern.iter().take_while(|byte| **byte == b'*').count();
        match (pattern.split_first(), path.split_first()) {
            (None, None) => true,
            (Some((b'*', _)), next) => {
                naive(&pattern[stars..], path)
                    || next.is_some_and(|(byte, path)| (stars > 1 || *byte != b'/') && naive(pattern, path))
            }
            (Some((wanted, pattern)), Some((byte, path))) if *wanted == b'?' && *byte != b'/' || wanted == byte => {
                naive(pattern, path)
            }
            _ => false,
        }
    }

    #[test]
    fn the_classes_of_whitespace_are_those_of_posix() {
        let members = |class| {
            let pattern = Wildcard::parse(class).unwrap();
            Vec::from_iter((1..=u8::MAX).filter(|byte| pattern.matches(&[*byte])))
        };
        assert_eq!(members("[[:space:]]"), b"\t\n\x0b\x0c\r ");
        assert_eq!(members("[[:blank:]]"), b"\t ");
    }

    proptest! {
        #[test]
        fn stars_match_as_defined(pattern in "[ab/?*]{0,8}", path in "[ab/]{0,8}") {
            let found = Wildcard::parse(&pattern).unwrap().matches(path.as_bytes());
            prop_assert_eq!(found, naive(pattern.as_bytes(), path.as_bytes()));
        }

        #[test]
        fn any_pattern_is_matched_or_refused(pattern in r"[\[\]\\:!aü*-]{0,10}", path in ".{0,10}") {
            if let Ok(pattern) = Wildcard::parse(&pattern) {
                let _ = pattern.matches(path.as_bytes());
            }
        }
    }
}
