//! The text of an ACL, as `getfacl` prints it **[format]**.

use std::collections::BTreeMap;
use std::fmt::{self, Write as _};

use super::acl::{Acl, Tag};
use crate::limits::NAME_BYTES_MAX;

/// The most bytes of a stored ACL. Linux reads at most 511 entries from a mount, and each takes more than ten bytes here.
pub const ACL_BYTES_MAX: usize = 5000;
const LETTERS: [(char, u32); 3] = [('r', 4), ('w', 2), ('x', 1)];

/// Why a text is no ACL.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize, thiserror::Error)]
pub enum AclError {
    /// The text is not UTF-8.
    #[error("it is not UTF-8 text")]
    Encoding,
    /// The entry with this number is malformed.
    #[error("entry {0} does not have a form such as `user::rw-`, `group:lab:r-x` or `other::---`")]
    Malformed(u32),
    /// The entry with this number is for the same user or group as an earlier one.
    #[error("entry {0} repeats an earlier one")]
    Repeated(u32),
    /// One of the three entries that a mode has is missing.
    #[error("it needs the entries `user::`, `group::` and `other::`")]
    Incomplete,
    /// The ACL is too long.
    #[error("it is longer than {ACL_BYTES_MAX} bytes")]
    TooLong,
    /// Only a directory can have a default ACL, and a symlink has no ACL at all.
    #[error("this kind of file cannot have it")]
    WrongKind,
    /// An entry begins with `default:`.
    #[error("put its default entries into the attribute `gabion.acl.default`, without `default:`")]
    DefaultEntry,
}

impl Acl {
    /// Parses entries that are separated by commas or line ends. `#` begins a comment.
    ///
    /// # Errors
    /// [`AclError`] if the text is not a complete ACL.
    pub fn parse(text: &[u8]) -> Result<Self, AclError> {
        let text = str::from_utf8(text).map_err(|_| AclError::Encoding)?;
        let lines = text.trim_start_matches('\u{feff}').split(['\n', '\r']);
        let parts = lines.flat_map(|line| line.split('#').next().unwrap_or_default().split(','));
        let mut entries = BTreeMap::new();
        for (number, part) in (1..).zip(parts.map(str::trim).filter(|part| !part.is_empty())) {
            if part.starts_with("default:") || part.starts_with("d:") {
                return Err(AclError::DefaultEntry);
            }
            let (tag, bits) = entry(part).ok_or(AclError::Malformed(number))?;
            if entries.insert(tag, bits).is_some() {
                return Err(AclError::Repeated(number));
            }
        }
        Self::of_entries(entries).ok_or(AclError::Incomplete)
    }
}

fn entry(text: &str) -> Option<(Tag, u32)> {
    let (word, rest) = text.split_once(':')?;
    let (name, letters) = rest.rsplit_once(':').unwrap_or(("", rest));
    let name = unescaped(name.trim()).filter(|name| name.len() <= NAME_BYTES_MAX && !name.contains('\0'))?;
    let tag = match (word.trim().to_ascii_lowercase().as_str(), name.is_empty()) {
        ("u" | "user", true) => Tag::Owner,
        ("u" | "user", false) => Tag::User(name),
        ("g" | "group", true) => Tag::OwningGroup,
        ("g" | "group", false) => Tag::Group(name),
        ("m" | "mask", true) => Tag::Mask,
        ("o" | "other", true) => Tag::Other,
        _ => return None,
    };
    let bits = match letters.trim().as_bytes() {
        [digit @ b'0'..=b'7'] => u32::from(digit - b'0'),
        // A capital `X` depends on the file for `setfacl`.
        _ => letters
            .trim()
            .chars()
            .filter(|letter| *letter != '-')
            .try_fold(0, |bits, letter| {
                let is_letter = |(known, _): &&(char, u32)| letter != 'X' && letter.eq_ignore_ascii_case(known);
                Some(bits | LETTERS.iter().find(is_letter)?.1)
            })?,
    };
    Some((tag, bits))
}

/// Replaces each backslash and three octal digits with that byte, and two backslashes with one. Any other backslash stays, as
/// in `DOMAIN\ann`.
fn unescaped(name: &str) -> Option<String> {
    let (mut rest, mut bytes) = (name.as_bytes(), Vec::new());
    loop {
        let (byte, after) = match rest {
            [] => return String::from_utf8(bytes).ok(),
            [
                b'\\',
                high @ b'0'..=b'3',
                middle @ b'0'..=b'7',
                low @ b'0'..=b'7',
                after @ ..,
            ] => ((high - b'0') << 6 | (middle - b'0') << 3 | (low - b'0'), after),
            [b'\\', b'\\', after @ ..] => (b'\\', after),
            [byte, after @ ..] => (*byte, after),
        };
        bytes.push(byte);
        rest = after;
    }
}

/// The form in which an ACL is stored.
impl fmt::Display for Acl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (tag, bits) in self.entries() {
            let (word, name) = match &tag {
                Tag::Owner => ("user", ""),
                Tag::User(name) => (",user", name.as_str()),
                Tag::OwningGroup => (",group", ""),
                Tag::Group(name) => (",group", name.as_str()),
                Tag::Mask => (",mask", ""),
                Tag::Other => (",other", ""),
            };
            write!(f, "{word}:")?;
            for letter in name.chars() {
                if letter.is_whitespace() || letter.is_control() || r"\,:#".contains(letter) {
                    letter
                        .to_string()
                        .bytes()
                        .try_for_each(|byte| write!(f, "\\{byte:03o}"))?;
                } else {
                    f.write_char(letter)?;
                }
            }
            f.write_char(':')?;
            for (letter, bit) in LETTERS {
                f.write_char(if bits & bit == 0 { '-' } else { letter })?;
            }
        }
        Ok(())
    }
}
