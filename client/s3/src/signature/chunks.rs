//! Replaces the signatures in an `aws-chunked` body, for a request that [`super::regions`] has signed for another region.
//!
//! [`crate::http::chunked`] has already checked the framing and limited the length of a chunk. A wrong signature is replaced with zeros, so
//! that `s3s` reports it.

use bytes::{Bytes, BytesMut};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use http_body_util::StreamBody;
use hyper::body::Frame;
use s3s::{Body, StdError};

use super::regions::{Signer, sha256};

const CHUNK_SIGNATURE: &str = ";chunk-signature=";
const TRAILER_SIGNATURE: &str = "x-amz-trailer-signature";
/// `s3s` refuses longer trailers.
const TRAILER_BYTES_MAX: usize = 16 << 10;

/// Returns `body` with other signatures. `chains` has the signer and the signature of the request's head, first for the client's region
/// and then for the one that `s3s` sees.
pub(super) fn translate(body: Body, chains: [(Signer, String); 2]) -> Body {
    let translator = Translator {
        body: body.fuse(),
        chains,
        received: BytesMut::new(),
        is_in_trailer: false,
    };
    let pieces = stream::try_unfold(Box::new(translator), |mut translator| async move {
        Ok::<_, StdError>(translator.next().await?.map(|bytes| (bytes, translator)))
    });
    Body::http_body_unsync(StreamBody::new(pieces.map_ok(Frame::data).fuse()))
}

struct Translator {
    body: stream::Fuse<Body>,
    /// Each signature covers the previous one.
    chains: [(Signer, String); 2],
    received: BytesMut,
    is_in_trailer: bool,
}

impl Translator {
    async fn next(&mut self) -> Result<Option<Bytes>, StdError> {
        loop {
            if self.is_in_trailer && self.received.len() > TRAILER_BYTES_MAX {
                return Err("the trailer is too long".into());
            }
            if !self.is_in_trailer
                && let Some(chunk) = self.take_chunk()?
            {
                return Ok(Some(chunk));
            }
            match self.body.try_next().await? {
                Some(bytes) => self.received.extend_from_slice(&bytes),
                None if self.received.is_empty() => return Ok(None),
                None if self.is_in_trailer => return Ok(Some(self.take_trailer())),
                None => return Err("the last chunk is incomplete".into()),
            }
        }
    }

    /// Returns the next chunk with its framing, if all of it has arrived.
    fn take_chunk(&mut self) -> Result<Option<Bytes>, StdError> {
        let Some(line_end) = memchr::memmem::find(&self.received, b"\r\n") else {
            return Ok(None);
        };
        let line = str::from_utf8(&self.received[..line_end])?.to_owned();
        let fields = line
            .split_once(CHUNK_SIGNATURE)
            .filter(|(_, signature)| signature.len() == 64);
        let (length, signature) = fields.ok_or("a chunk has no signature")?;
        let (start, length) = (line_end + 2, usize::from_str_radix(length, 16)?);
        let end = if length == 0 { start } else { start + length + 2 };
        if self.received.len() < end {
            return Ok(None);
        }
        self.is_in_trailer = length == 0;
        let mut chunk = self.received.split_to(end);
        let digests = [sha256(b""), sha256(&chunk[start..start + length])].join("\n");
        let replacement = self.replace("AWS4-HMAC-SHA256-PAYLOAD", &digests, signature);
        chunk[line_end - signature.len()..line_end].copy_from_slice(replacement.as_bytes());
        Ok(Some(chunk.freeze()))
    }

    /// Returns all that follows the last chunk.
    fn take_trailer(&mut self) -> Bytes {
        let received = self.received.split().freeze();
        let text = String::from_utf8_lossy(&received).into_owned();
        let fields = text.lines().filter_map(|line| line.split_once(':'));
        let mut fields = Vec::from_iter(fields.map(|(name, value)| (name.to_ascii_lowercase(), value.trim_ascii())));
        let Some(index) = fields.iter().position(|(name, _)| name == TRAILER_SIGNATURE) else {
            return received;
        };
        let (_, signature) = fields.remove(index);
        fields.sort_by(|first, second| first.0.cmp(&second.0));
        let lines = String::from_iter(fields.iter().map(|(name, value)| format!("{name}:{value}\n")));
        let replacement = self.replace("AWS4-HMAC-SHA256-TRAILER", &sha256(lines.as_bytes()), signature);
        format!("{lines}{TRAILER_SIGNATURE}:{replacement}\n").into()
    }

    /// Returns the signature that takes the place of the client's `signature` of `digests`.
    fn replace(&mut self, algorithm: &str, digests: &str, signature: &str) -> String {
        let [(sent, last_sent), (passed, last_passed)] = &mut self.chains;
        if !sent.verify(algorithm, &format!("{last_sent}\n{digests}"), signature) {
            return "0".repeat(64);
        }
        signature.clone_into(last_sent);
        *last_passed = passed.sign(algorithm, &format!("{last_passed}\n{digests}"));
        last_passed.clone()
    }
}
