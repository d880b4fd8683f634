//! Wildcards as rsync matches them: `*`, `**`, `?`, `[…]` with ranges and named classes, and `\`.
//!
//! As in rsync, they match bytes and not characters. Only `**` and a slash itself match a slash.

/// One element of a pattern.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Token {
    Byte(u8),
    /// One byte. `members` has a bit for each ASCII character.
    Set {
        members: u128,
        is_negated: bool,
    },
    Star,
    DoubleStar,
}

/// A parsed pattern.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Wildcard(Vec<Token>);

impl Wildcard {
    /// Returns the pattern that matches only `text`.
    pub(super) fn literal(text: &str) -> Self {
        Self(text.bytes().map(Token::Byte).collect())
    }

    /// Parses `text`.
    ///
    /// # Errors
    /// The reason why `text` is malformed. rsync accepts such a pattern, and silently matches nothing or something else.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let (mut tokens, mut rest) = (Vec::new(), text.as_bytes());
        loop {
            let token;
            (token, rest) = match rest {
                [] => return Ok(Self(tokens)),
                [b'\\'] => {
                    return Err(
                        r"it ends with a backslash; use `/` to separate directories, or `\\` to match a backslash"
                            .to_owned(),
                    );
                }
                [b'\\', byte, rest @ ..] => (Token::Byte(*byte), rest),
                [b'*', b'*', ..] => {
                    let stars = rest.iter().take_while(|byte| **byte == b'*').count();
                    (Token::DoubleStar, &rest[stars..])
                }
                [b'*', rest @ ..] => (Token::Star, rest),
                [b'?', rest @ ..] => {
                    let any = Token::Set {
                        members: 0,
                        is_negated: true,
                    };
                    (any, rest)
                }
                [b'[', b'!' | b'^', rest @ ..] => set(rest, true)?,
                [b'[', rest @ ..] => set(rest, false)?,
                [byte, rest @ ..] => (Token::Byte(*byte), rest),
            };
            tokens.push(token);
        }
    }

    /// Whether the pattern matches all of `path`.
    pub(super) fn matches(&self, path: &[u8]) -> bool {
        let (mut at, mut seen) = (0, 0);
        // Where to continue if the part after the last star does not match here, and the same for the last double star.
        // Earlier ones need no second try: what follows them was found as early as possible.
        let (mut star, mut double) = (None, None);
        while let Some(&byte) = path.get(seen) {
            let is_match = match self.0.get(at) {
                Some(Token::Star) => {
                    at += 1;
                    star = Some((at, seen));
                    continue;
                }
                Some(Token::DoubleStar) => {
                    at += 1;
                    (star, double) = (None, Some((at, seen)));
                    continue;
                }
                Some(Token::Byte(wanted)) => byte == *wanted,
                Some(Token::Set { members, is_negated }) => byte != b'/' && (members & bit(byte) != 0) != *is_negated,
                None => false,
            };
            if is_match {
                (at, seen) = (at + 1, seen + 1);
            } else if let Some((after, from)) = star.filter(|(_, from)| path[*from] != b'/') {
                star = Some((after, from + 1));
                (at, seen) = (after, from + 1);
            } else if let Some((after, from)) = double {
                (star, double) = (None, Some((after, from + 1)));
                (at, seen) = (after, from + 1);
            } else {
                return false;
            }
        }
        let mut rest = self.0[at..].iter();
        rest.all(|token| matches!(token, Token::Star | Token::DoubleStar))
    }
}

/// Returns the bit of an ASCII character, and 0 for other bytes.
fn bit(byte: u8) -> u128 {
    1u128.checked_shl(byte.into()).unwrap_or(0)
}

/// Parses a set, of which `text` follows the opening bracket. Returns it with the text after its closing bracket.
fn set(mut text: &[u8], is_negated: bool) -> Result<(Token, &[u8]), String> {
    let mut members = 0;
    // The member before, if it can begin a range.
    let mut low = None;
    loop {
        if let Some((name, rest)) = class_name(text) {
            members |= class(name)?;
            (low, text) = (None, rest);
        } else if let (Some(first), [b'-', next, ..]) = (low, text)
            && *next != b']'
        {
            let (last, rest) = member(&text[1..])?;
            members |= (first..=last).map(bit).sum::<u128>();
            (low, text) = (None, rest);
        } else {
            let (byte, rest) = member(text)?;
            members |= bit(byte);
            (low, text) = (Some(byte), rest);
        }
        if let Some(rest) = text.strip_prefix(b"]") {
            return Ok((Token::Set { members, is_negated }, rest));
        }
    }
}

/// Splits the next member of a set from `text`.
fn member(text: &[u8]) -> Result<(u8, &[u8]), String> {
    match text.strip_prefix(b"\\").unwrap_or(text).split_first() {
        None => Err(r"it has a `[` with no closing `]`; use `\[` to match a literal bracket".to_owned()),
        Some((byte, rest)) if byte.is_ascii() => Ok((*byte, rest)),
        Some(_) => Err(
            r"`[…]` can contain only ASCII characters; use separate patterns, or `\[` for a literal bracket".to_owned(),
        ),
    }
}

/// Splits `[:name:]` from the beginning of `text`.
fn class_name(text: &[u8]) -> Option<(&[u8], &[u8])> {
    let text = text.strip_prefix(b"[:")?;
    let end = text.iter().position(|byte| *byte == b']')?;
    Some((text[..end].strip_suffix(b":")?, &text[end + 1..]))
}

/// Returns the members of a named class.
fn class(name: &[u8]) -> Result<u128, String> {
    let has: fn(&u8) -> bool = match name {
        b"alnum" => u8::is_ascii_alphanumeric,
        b"alpha" => u8::is_ascii_alphabetic,
        b"blank" => |byte| b" \t".contains(byte),
        b"cntrl" => u8::is_ascii_control,
        b"digit" => u8::is_ascii_digit,
        b"graph" => u8::is_ascii_graphic,
        b"lower" => u8::is_ascii_lowercase,
        b"print" => |byte| (b' '..=b'~').contains(byte),
        b"punct" => u8::is_ascii_punctuation,
        b"space" => |byte| b" \t\n\x0b\x0c\r".contains(byte),
        b"upper" => u8::is_ascii_uppercase,
        b"xdigit" => u8::is_ascii_hexdigit,
        _ => {
            return Err(format!(
                "`[:{}:]` is not a character class",
                String::from_utf8_lossy(name)
            ));
        }
    };
    Ok((0..128).filter(has).map(bit).sum())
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
