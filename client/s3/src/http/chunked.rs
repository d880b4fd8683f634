//! Decodes a body in the encoding `aws-chunked`, and verifies the signatures of its chunks and its trailer.
//!
//! Some SDKs send a whole object as one chunk, so content is passed on as it arrives, before its signature has been verified. That is
//! safe because no operation takes effect until its body has ended without an error.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use hyper::HeaderMap;
use hyper::header::HeaderName;
use ring::digest;
use s3s::{S3Error, S3Result, s3_error};

use crate::http::request::{RequestBody, RequestState};
use crate::signature::version4::{ChunkSignatures, is_digest};

/// The longest line before a chunk: its length and signature take about 100 bytes.
const LINE_BYTES_MAX: usize = 256;
const TRAILER_BYTES_MAX: usize = 16 << 10;
const LINE_END: &[u8] = b"\r\n";

/// Returns the content of `body`. At its end, `state` receives the trailer.
pub(crate) fn decode(body: RequestBody, signatures: ChunkSignatures, state: Arc<RequestState>) -> RequestBody {
    let start = (body, Bytes::new(), Box::new(ChunkDecoder::new(signatures)), state);
    let content = stream::try_unfold(start, |(mut body, mut received, mut decoder, state)| async move {
        loop {
            if let Some(content) = decoder.next(&mut received)? {
                return Ok(Some((content, (body, received, decoder, state))));
            }
            let Some(bytes) = body.try_next().await? else {
                let trailer = decoder.finish()?;
                state.trailer.get_or_init(|| trailer);
                return Ok(None);
            };
            received = bytes;
        }
    });
    content.fuse().boxed()
}

pub(crate) struct ChunkDecoder {
    signatures: ChunkSignatures,
    state: State,
    /// The beginning of a line, or of the trailer.
    text: Vec<u8>,
    /// The signature of the current chunk if it has one, and the hash of its content so far.
    signed: Option<(String, digest::Context)>,
}

/// What comes next in the input.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    Header,
    Content { left: u64 },
    ContentEnd,
    Trailer,
}

impl ChunkDecoder {
    pub(crate) fn new(signatures: ChunkSignatures) -> Self {
        Self {
            signatures,
            state: State::Header,
            text: Vec::new(),
            signed: None,
        }
    }

    /// Takes bytes from `input` and returns the next piece of content, or `None` when `input` is used up. Fails if the framing or a
    /// signature is wrong.
    pub(crate) fn next(&mut self, input: &mut Bytes) -> S3Result<Option<Bytes>> {
        while !input.is_empty() {
            match self.state {
                State::Header | State::ContentEnd => self.take_line(input)?,
                State::Content { left } => return self.take_content(input, left).map(Some),
                State::Trailer if self.text.len() + input.len() > TRAILER_BYTES_MAX => return Err(wrong_trailer()),
                State::Trailer => self.text.extend(std::mem::take(input)),
            }
        }
        Ok(None)
    }

    /// Returns the fields of the trailer. Fails if the last chunk is missing, or the trailer or its signature is wrong.
    pub(crate) fn finish(&mut self) -> S3Result<HeaderMap> {
        if self.state != State::Trailer {
            return Err(s3_error!(IncompleteBody, "The body ended before its final chunk."));
        }
        let (mut fields, mut signature) = (Vec::new(), None);
        let text = str::from_utf8(&self.text).map_err(|_| wrong_trailer())?;
        for line in text.lines().filter(|line| !line.trim_ascii().is_empty()) {
            let (name, value) = line.split_once(':').ok_or_else(wrong_trailer)?;
            match name.parse::<HeaderName>().map_err(|_| wrong_trailer())? {
                name if name == "x-amz-trailer-signature" => signature = Some(value.trim_ascii()),
                name => fields.push((name, value.trim_ascii())),
            }
        }
        fields.sort_by(|first, second| first.0.as_str().cmp(second.0.as_str()));
        // A trailer that was removed as a whole is noticed by the checksum that `x-amz-trailer` announces.
        if !fields.is_empty() || signature.is_some() {
            let lines = String::from_iter(fields.iter().map(|(name, value)| format!("{name}:{value}\n")));
            self.signatures.verify_trailer(signature, &lines)?;
        }
        let parse = |(name, value): (HeaderName, &str)| Ok((name, value.parse().map_err(|_| wrong_trailer())?));
        fields.into_iter().map(parse).collect()
    }

    fn take_content(&mut self, input: &mut Bytes, left: u64) -> S3Result<Bytes> {
        let content = input.split_to(left.min(input.len() as u64) as usize);
        if let Some((_, hasher)) = &mut self.signed {
            hasher.update(&content);
        }
        match left - content.len() as u64 {
            0 => self.end_chunk(State::ContentEnd)?,
            left => self.state = State::Content { left },
        }
        Ok(content)
    }

    fn end_chunk(&mut self, next: State) -> S3Result {
        let signed = self
            .signed
            .take()
            .map(|(signature, hasher)| (signature, hasher.finish()));
        let signed = signed.as_ref().map(|(signature, hash)| (signature.as_str(), *hash));
        self.signatures.verify_chunk(signed)?;
        self.state = next;
        Ok(())
    }

    fn take_line(&mut self, input: &mut Bytes) -> S3Result {
        let end = memchr::memchr(b'\n', input);
        let taken = input.split_to(end.map_or(input.len(), |end| end + 1));
        if self.text.len() + taken.len() > LINE_BYTES_MAX {
            return Err(malformed());
        }
        self.text.extend_from_slice(&taken);
        if end.is_none() {
            return Ok(());
        }
        let line = std::mem::take(&mut self.text);
        if self.state == State::ContentEnd {
            self.state = State::Header;
            return if line == LINE_END { Ok(()) } else { Err(malformed()) };
        }
        let (left, signature) = parse_header(&line).ok_or_else(malformed)?;
        self.signed = signature.map(|signature| (signature.to_owned(), digest::Context::new(&digest::SHA256)));
        self.state = State::Content { left };
        match left {
            0 => self.end_chunk(State::Trailer),
            _ => Ok(()),
        }
    }
}

/// Returns the length of a chunk, and its signature if it has one.
fn parse_header(line: &[u8]) -> Option<(u64, Option<&str>)> {
    let text = str::from_utf8(line.strip_suffix(LINE_END)?).ok()?;
    let (length, signature) = match text.split_once(";chunk-signature=") {
        Some((length, signature)) if is_digest(signature) => (length, Some(signature)),
        _ => (text, None),
    };
    Some((u64::from_str_radix(length, 16).ok()?, signature))
}

fn malformed() -> S3Error {
    s3_error!(
        InvalidRequest,
        "The headers specify aws-chunked encoding, but the body is not encoded correctly."
    )
}

fn wrong_trailer() -> S3Error {
    s3_error!(IncompleteBody, "The trailer of the body is malformed or too long.")
}
