//! Bounds the chunks of an `aws-chunked` body.
//!
//! `s3s` holds each chunk in memory until it is complete, and some SDKs send a whole object as one. So a chunk without
//! a signature is passed on as many: one for each piece that arrives. A signed chunk cannot be split, and has a limit.

use std::collections::VecDeque;

use bytes::Bytes;
use s3s::{S3Error, S3Result, s3_error};

use crate::memory::REQUEST_BYTES;

/// The longest line before a chunk: its length and signature take about 100 bytes.
const LINE_BYTES_MAX: usize = 256;
const LINE_END: &[u8] = b"\r\n";

/// Turns an `aws-chunked` body into one with the same content and short chunks.
#[derive(Debug, Default)]
pub(crate) struct ChunkSplitter {
    state: State,
    /// The beginning of a line.
    line: Vec<u8>,
    output: VecDeque<Bytes>,
}

/// What comes next in the input.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
enum State {
    #[default]
    Header,
    Data {
        left: u64,
        is_signed: bool,
    },
    DataEnd,
    /// All that follows the last chunk, which `s3s` bounds itself.
    Trailer,
}

impl ChunkSplitter {
    /// Takes bytes from `input` and returns the next piece of output, or `None` when `input` is used up. Fails if the
    /// framing is wrong or a signed chunk is too long.
    pub(crate) fn next(&mut self, input: &mut Bytes) -> S3Result<Option<Bytes>> {
        while self.output.is_empty() && !input.is_empty() {
            match self.state {
                State::Header | State::DataEnd => self.take_line(input)?,
                State::Data { left, is_signed } => self.take_data(input, left, is_signed),
                State::Trailer => self.output.push_back(std::mem::take(input)),
            }
        }
        Ok(self.output.pop_front())
    }

    /// Fails unless the last chunk has come.
    pub(crate) fn finish(&self) -> S3Result {
        match self.state == State::Trailer {
            true => Ok(()),
            false => Err(s3_error!(IncompleteBody, "The body ended before its final chunk.")),
        }
    }

    fn take_data(&mut self, input: &mut Bytes, left: u64, is_signed: bool) {
        let data = input.split_to(left.min(input.len() as u64) as usize);
        let left = left - data.len() as u64;
        if !is_signed {
            self.output.push_back(format!("{:x}\r\n", data.len()).into());
        }
        self.output.push_back(data);
        if !is_signed || left == 0 {
            self.output.push_back(LINE_END.into());
        }
        self.state = match left {
            0 => State::DataEnd,
            _ => State::Data { left, is_signed },
        };
    }

    fn take_line(&mut self, input: &mut Bytes) -> S3Result {
        let end = input.iter().position(|byte| *byte == b'\n');
        let taken = input.split_to(end.map_or(input.len(), |end| end + 1));
        if self.line.len() + taken.len() > LINE_BYTES_MAX {
            return Err(malformed());
        }
        self.line.extend_from_slice(&taken);
        if end.is_none() {
            return Ok(());
        }
        let line = std::mem::take(&mut self.line);
        if self.state == State::DataEnd {
            self.state = State::Header;
            return if line == LINE_END { Ok(()) } else { Err(malformed()) };
        }
        let (left, is_signed) = parse_header(&line).ok_or_else(malformed)?;
        if is_signed && left > REQUEST_BYTES {
            return Err(s3_error!(
                InvalidRequest,
                "A signed chunk cannot be larger than {REQUEST_BYTES} bytes."
            ));
        }
        if is_signed || left == 0 {
            self.output.push_back(line.into());
        }
        self.state = match left {
            0 => State::Trailer,
            _ => State::Data { left, is_signed },
        };
        Ok(())
    }
}

/// Returns the length of a chunk, and whether it has a signature.
fn parse_header(line: &[u8]) -> Option<(u64, bool)> {
    let text = str::from_utf8(line.strip_suffix(LINE_END)?).ok()?;
    let length = text.split(';').next()?;
    let is_signed = length != text;
    // s3s reads eight digits, and must find the same length in a line that is passed on.
    if is_signed && length.len() > 8 {
        return None;
    }
    Some((u64::from_str_radix(length, 16).ok()?, is_signed))
}

fn malformed() -> S3Error {
    s3_error!(
        InvalidRequest,
        "The headers specify aws-chunked encoding, but the body is not encoded correctly."
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn split(body: &str, piece_bytes: usize) -> S3Result<String> {
        let mut splitter = ChunkSplitter::default();
        let mut output = Vec::new();
        for piece in body.as_bytes().chunks(piece_bytes) {
            let mut piece = Bytes::copy_from_slice(piece);
            while let Some(bytes) = splitter.next(&mut piece)? {
                output.extend(bytes);
            }
        }
        splitter.finish().map(|()| String::from_utf8(output).unwrap())
    }

    #[test]
    fn content_and_trailer_are_kept_however_the_body_arrives() {
        let body = "1a\r\nabcdefghijklmnopqrstuvwxyz\r\n5\r\n\r\n0\r\n\r\n0\r\nsum:1\r\n\r\n";
        for piece_bytes in 1..=body.len() {
            let output = split(body, piece_bytes).unwrap();
            let (mut content, mut rest) = (String::new(), output.as_str());
            while !rest.starts_with("0\r\n") {
                let (length, data) = rest.split_once("\r\n").unwrap();
                let length = usize::from_str_radix(length, 16).unwrap();
                assert!(length <= piece_bytes);
                content += &data[..length];
                rest = data[length..].strip_prefix("\r\n").unwrap();
            }
            assert_eq!(content, "abcdefghijklmnopqrstuvwxyz\r\n0\r\n");
            assert_eq!(rest, "0\r\nsum:1\r\n\r\n");
        }
    }

    #[test]
    fn signed_chunks_pass_unchanged() {
        let body = "3;chunk-signature=1\r\nabc\r\n0;chunk-signature=2\r\n\r\n";
        for piece_bytes in 1..=body.len() {
            assert_eq!(split(body, piece_bytes).unwrap(), body);
        }
    }

    #[test]
    fn wrong_framing_is_refused() {
        let code = |body: &str| split(body, 7).unwrap_err().code().as_str().to_owned();
        for body in [
            "x\r\n",
            "1\n",
            "1\r\nab\r\n",
            "100001;s\r\n",
            "000000001;s\r\n",
            &"0".repeat(300),
        ] {
            assert_eq!(code(body), "InvalidRequest", "{body:?}");
        }
        for body in ["", "3\r\nab", "3\r\nabc\r\n", "ffffffffffffffff\r\nabc"] {
            assert_eq!(code(body), "IncompleteBody", "{body:?}");
        }
    }
}
