//! Text files as editors and shells save them: some write UTF-16 where others write UTF-8.

use std::borrow::Cow;
use std::io;
use std::path::Path;

/// Reads the text file at `path`.
///
/// # Errors
/// As [`std::fs::read`] and [`decode`].
pub fn read(path: &Path) -> io::Result<String> {
    decode(&std::fs::read(path)?).map(Cow::into_owned)
}

/// Decodes UTF-8, or UTF-16 with a byte order mark. The text that is returned has no such mark.
///
/// # Errors
/// [`io::ErrorKind::InvalidData`] if the text has another encoding. The message says what to do.
pub fn decode(bytes: &[u8]) -> io::Result<Cow<'_, str>> {
    let (text, encoding, is_malformed) = encoding_rs::UTF_8.decode(bytes);
    let cause = if text.contains('\0') {
        "it contains NUL bytes, so it may be UTF-16 without a byte order mark".to_owned()
    } else if is_malformed {
        let valid_lines = text
            .lines()
            .take_while(|line| !line.contains(char::REPLACEMENT_CHARACTER));
        format!("line {} is not valid {}", valid_lines.count() + 1, encoding.name())
    } else {
        return Ok(text);
    };
    let message = format!("{cause}; save it as UTF-8");
    Err(io::Error::new(io::ErrorKind::InvalidData, message))
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "name = \"Zürich 𝄞\"\r\nid = 1\n";

    fn saved(mark: &[u8], unit: fn(u16) -> [u8; 2]) -> Vec<u8> {
        let units = TEXT.encode_utf16().flat_map(unit);
        mark.iter().copied().chain(units).collect()
    }

    #[test]
    fn what_editors_save_reads_alike() {
        for bytes in [
            TEXT.as_bytes().to_vec(),
            ["\u{feff}", TEXT].concat().into_bytes(),
            saved(&[0xff, 0xfe], u16::to_le_bytes),
            saved(&[0xfe, 0xff], u16::to_be_bytes),
        ] {
            assert_eq!(decode(&bytes).unwrap(), TEXT, "{:x?}", &bytes[..4]);
        }
        assert_eq!(decode(b"").unwrap(), "");
    }

    #[test]
    fn another_encoding_is_named_with_its_line() {
        let latin = decode(b"id = 1\nname = \"Z\xfcrich\"\n").unwrap_err().to_string();
        assert!(latin.contains("line 2") && latin.contains("UTF-8"), "{latin}");
        let mut cut = saved(&[0xff, 0xfe], u16::to_le_bytes);
        cut.pop();
        let cut = decode(&cut).unwrap_err().to_string();
        assert!(cut.contains("UTF-16") && cut.contains("UTF-8"), "{cut}");
        for unit in [u16::to_le_bytes, u16::to_be_bytes] {
            let unmarked = decode(&saved(&[], unit)).unwrap_err().to_string();
            assert!(unmarked.contains("UTF-16 without a byte order mark"), "{unmarked}");
        }
    }
}
