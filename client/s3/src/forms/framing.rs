//! The format `multipart/form-data` (RFC 7578), as far as S3 uses it: a few short fields, followed by one file.

use bytes::{Bytes, BytesMut};
use hyper::{HeaderMap, StatusCode};
use memchr::memmem;
use s3s::{S3Error, S3Result, s3_error};

use super::fields::Form;
use crate::errors;
use crate::http::headers::header;

/// The most bytes before the content of the file, as in S3. The same limit applies to the bytes after it.
pub(super) const FIELDS_BYTES_MAX: usize = 20 << 10;
/// The longest boundary, as in RFC 2046.
const BOUNDARY_BYTES_MAX: usize = 70;

/// Returns the bytes that end each part of the form: a line break, two hyphens and the boundary.
pub(crate) fn delimiter(headers: &HeaderMap) -> S3Result<Vec<u8>> {
    match parameter(header(headers, "content-type").unwrap_or_default(), "boundary") {
        Some(boundary) if (1..=BOUNDARY_BYTES_MAX).contains(&boundary.len()) => Ok(format!("\r\n--{boundary}").into()),
        _ => Err(malformed("its Content-Type has no valid boundary")),
    }
}

/// Returns the fields at the `start` of a body, and the offset at which the content of the file begins. `start` must be
/// the whole body, or longer than [`FIELDS_BYTES_MAX`].
pub(crate) fn parse(start: &[u8], delimiter: &[u8]) -> S3Result<(Form, usize)> {
    let ended = || match start.len() > FIELDS_BYTES_MAX {
        true => too_long(),
        false => malformed("it ends in the middle of a field"),
    };
    let allowed = &start[..start.len().min(FIELDS_BYTES_MAX)];
    // The first delimiter needs no line break before it.
    let mut rest = match allowed.strip_prefix(&delimiter[2..]) {
        Some(rest) => rest,
        None => split(allowed, delimiter).ok_or_else(ended)?.1,
    };
    let mut form = Form::default();
    while !rest.starts_with(b"--") {
        let (headers, content) = split(rest, b"\r\n\r\n").ok_or_else(ended)?;
        let headers = String::from_utf8_lossy(headers);
        let disposition = headers.split("\r\n").find_map(|line| {
            let (name, value) = line.split_once(':')?;
            name.eq_ignore_ascii_case("content-disposition").then_some(value)
        });
        let disposition = disposition.unwrap_or_default();
        let name = parameter(disposition, "name").ok_or_else(|| malformed("a field has no name"))?;
        if name.eq_ignore_ascii_case("file") {
            let file_path = parameter(disposition, "filename").unwrap_or_default();
            form.finish(&file_path.replace("\\\"", "\""))?;
            return Ok((form, allowed.len() - content.len()));
        }
        let (value, after) = split(content, delimiter).ok_or_else(ended)?;
        let value = str::from_utf8(value).map_err(|_| malformed("a field is not encoded in UTF-8"))?;
        form.add(name, value)?;
        rest = after;
    }
    Err(s3_error!(
        IncorrectNumberOfFilesInPostRequest,
        "The form must have a field called \"file\", after all other fields."
    ))
}

fn split<'a>(bytes: &'a [u8], separator: &[u8]) -> Option<(&'a [u8], &'a [u8])> {
    memmem::find(bytes, separator).map(|at| (&bytes[..at], &bytes[at + separator.len()..]))
}

/// Returns the parameter `wanted` of a header such as `form-data; name="a"`. Browsers write a quote in a value as `%22`,
/// and a backslash as it is. Some libraries escape a quote with a backslash instead, and the result keeps that escape.
fn parameter<'a>(header: &'a str, wanted: &str) -> Option<&'a str> {
    let mut rest = header;
    loop {
        let (name, after) = rest.split_once(';')?.1.split_once('=')?;
        let (value, after) = match after.trim_ascii_start().strip_prefix('"') {
            Some(quoted) => {
                let is_end = |at: &usize| {
                    !quoted[..*at].ends_with('\\') || matches!(quoted.as_bytes().get(at + 1), None | Some(b';'))
                };
                let end = quoted.match_indices('"').map(|(at, _)| at).find(is_end)?;
                (&quoted[..end], &quoted[end + 1..])
            }
            None => {
                let (value, after) = after.split_at(after.find(';').unwrap_or(after.len()));
                (value.trim_ascii(), after)
            }
        };
        if name.trim_ascii().eq_ignore_ascii_case(wanted) {
            return Some(value);
        }
        rest = after;
    }
}

/// Finds the end of the file in a body that arrives in pieces.
#[derive(Debug)]
pub(crate) struct FileScanner {
    delimiter: Vec<u8>,
    /// The last bytes that have arrived, which may be the beginning of the delimiter.
    held: BytesMut,
    /// How many bytes have arrived after the file, once it has ended.
    bytes_after: Option<usize>,
}

impl FileScanner {
    pub(crate) fn new(delimiter: Vec<u8>) -> Self {
        Self {
            delimiter,
            held: BytesMut::new(),
            bytes_after: None,
        }
    }

    /// Takes the next `piece` of the body, and returns the bytes that are now known to belong to the file. As in S3,
    /// fields after the file are ignored. Fails if they are too long.
    pub(crate) fn push(&mut self, piece: &[u8]) -> S3Result<Bytes> {
        let mut content = Bytes::new();
        if let Some(bytes_after) = &mut self.bytes_after {
            *bytes_after += piece.len();
        } else {
            self.held.extend_from_slice(piece);
            let end = memmem::find(&self.held, &self.delimiter);
            self.bytes_after = end.map(|end| self.held.len() - end);
            let certain = self.held.len().saturating_sub(self.delimiter.len() - 1);
            content = self.held.split_to(end.unwrap_or(certain)).freeze();
        }
        match self.bytes_after {
            Some(bytes) if bytes > FIELDS_BYTES_MAX => Err(too_long()),
            _ => Ok(content),
        }
    }

    /// Fails if the body has ended before the file did.
    pub(crate) fn finish(&self) -> S3Result {
        let ended = self.bytes_after.map(drop);
        ended.ok_or_else(|| malformed("it ends in the middle of the file"))
    }
}

fn malformed(why: &str) -> S3Error {
    s3_error!(
        MalformedPOSTRequest,
        "The body is not valid multipart/form-data: {why}."
    )
}

fn too_long() -> S3Error {
    let message = format!("Apart from its file, a form cannot be larger than {FIELDS_BYTES_MAX} bytes.");
    errors::custom("MaxPostPreDataLengthExceededError", StatusCode::BAD_REQUEST, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    const DELIMITER: &[u8] = b"\r\n--b";

    #[test]
    fn the_file_is_the_same_wherever_the_body_is_cut() {
        let file = b"\r\n-\r\n--\r\r\n--a--b\r\n--";
        let body = [file, DELIMITER, b"\r\nignored", DELIMITER, b"--"].concat();
        for piece_bytes in 1..=body.len() {
            for length in 0..=body.len() {
                let mut scanner = FileScanner::new(DELIMITER.to_vec());
                let pieces = body[..length].chunks(piece_bytes);
                let found = Vec::from_iter(pieces.flat_map(|piece| scanner.push(piece).unwrap()));
                let is_complete = length >= file.len() + DELIMITER.len();
                assert_eq!(scanner.finish().is_ok(), is_complete);
                assert!(if is_complete {
                    found == file
                } else {
                    file.starts_with(&found)
                });
            }
        }
    }

    #[test]
    fn fields_are_read_up_to_the_file() {
        let body = "preamble\r\n--b\r\ncontent-disposition: form-data; name=Key\r\n\r\nup/${filename}\r\n--b\r\n\
                    Content-Disposition: form-data; filename=\"C:\\a\\; name=é\"; name=\"file\"\r\nA: b\r\n\r\n";
        let (form, offset) = parse(format!("{body}content").as_bytes(), DELIMITER).unwrap();
        assert_eq!((form.key(), offset), ("up/; name=é", body.len()));
        let quoted = body.replace("C:\\a\\; name=é", "27\\\" a.png");
        assert_eq!(parse(quoted.as_bytes(), DELIMITER).unwrap().0.key(), "up/27\" a.png");
        let without_file = body.replace("C:\\a\\; name=é", "");
        assert!(parse(without_file.as_bytes(), DELIMITER).is_err());
        for length in 0..body.len() {
            assert!(parse(&body.as_bytes()[..length], DELIMITER).is_err());
        }
    }
}
