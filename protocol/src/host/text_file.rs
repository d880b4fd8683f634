//! Text files as editors and shells save them: some write UTF-16 where others write UTF-8.

use std::io;
use std::path::Path;

/// Reads the text file at `path`. It must begin with an ASCII character, as all of Gabion's do: this tells UTF-16, with
/// or without a byte order mark, from UTF-8.
///
/// # Errors
/// As [`std::fs::read`]; [`io::ErrorKind::InvalidData`] if the text has another encoding, with the line and what to do.
pub fn read(path: &Path) -> io::Result<String> {
    decode(&std::fs::read(path)?)
}

fn decode(bytes: &[u8]) -> io::Result<String> {
    match bytes {
        [0xff, 0xfe, text @ ..] => utf16(text, u16::from_le_bytes),
        [0xfe, 0xff, text @ ..] => utf16(text, u16::from_be_bytes),
        [1..=0xff, 0, ..] => utf16(bytes, u16::from_le_bytes),
        [0, 1..=0xff, ..] => utf16(bytes, u16::from_be_bytes),
        [0xef, 0xbb, 0xbf, text @ ..] | text => utf8(text),
    }
}

fn utf8(text: &[u8]) -> io::Result<String> {
    let valid = std::str::from_utf8(text).map_err(|error| {
        let line = 1 + text[..error.valid_up_to()]
            .iter()
            .filter(|byte| **byte == b'\n')
            .count();
        other_encoding(&format!("line {line}"))
    })?;
    Ok(valid.to_owned())
}

fn utf16(text: &[u8], unit: fn([u8; 2]) -> u16) -> io::Result<String> {
    let (units, rest) = text.as_chunks::<2>();
    let decoded = char::decode_utf16(units.iter().copied().map(unit)).collect::<Result<String, _>>();
    match decoded {
        Ok(decoded) if rest.is_empty() => Ok(decoded),
        _ => Err(other_encoding("the file looks like UTF-16 but")),
    }
}

fn other_encoding(what: &str) -> io::Error {
    let message = format!("{what} is not valid text; save the file as UTF-8");
    io::Error::new(io::ErrorKind::InvalidData, message)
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
            saved(&[], u16::to_le_bytes),
            saved(&[], u16::to_be_bytes),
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
    }
}
