//! How hints travel with write requests. The requests were released without them and cannot grow, so a message that
//! carries hints is [`Request::Hints`] followed by the request as it always was.

use serde::Serialize;
use serde::ser::Serializer;

use super::{Request, WriteSpec};
use crate::messages::{DecodeError, decode};

/// A request that is encoded together with its hints.
#[derive(Debug)]
struct WithHints<'a>(&'a Request);

impl Serialize for WithHints<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let specs = self.0.specs();
        if specs.iter().all(|spec| spec.hint.is_empty()) {
            return self.0.serialize(serializer);
        }
        let hints = specs.into_iter().map(|spec| spec.hint.clone()).collect();
        (Request::Hints(hints), self.0).serialize(serializer)
    }
}

impl Request {
    /// Returns the message that carries this request and the hints of its chunks. Without hints it is the plain request.
    #[must_use]
    pub fn with_hints(&self) -> impl Serialize + Sync + '_ {
        WithHints(self)
    }

    /// Decodes a request, and gives its chunks the hints that precede it.
    ///
    /// # Errors
    /// [`DecodeError`] if the bytes are no request, or if there is not exactly one hint for each chunk.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let (hints, rest) = match postcard::take_from_bytes(bytes).map_err(DecodeError::Malformed)? {
            (Self::Hints(hints), rest) => (hints, rest),
            (request, []) => return Ok(request),
            (_, rest) => return Err(DecodeError::Trailing(rest.len())),
        };
        let mut request: Self = decode(rest)?;
        let specs = request.specs_mut();
        if specs.len() != hints.len() {
            return Err(DecodeError::Malformed(postcard::Error::DeserializeBadEncoding));
        }
        for (spec, hint) in specs.into_iter().zip(hints) {
            spec.hint = hint;
        }
        Ok(request)
    }

    /// Returns the chunks that the request writes.
    fn specs(&self) -> Vec<&WriteSpec> {
        match self {
            Self::OpenWrite(spec)
            | Self::QueueWrite { spec, .. }
            | Self::PutSmall { spec, .. }
            | Self::PutShared { spec, .. } => vec![spec],
            Self::PutEach(chunks) => chunks.iter().map(|chunk| &chunk.spec).collect(),
            _ => Vec::new(),
        }
    }

    fn specs_mut(&mut self) -> Vec<&mut WriteSpec> {
        match self {
            Self::OpenWrite(spec)
            | Self::QueueWrite { spec, .. }
            | Self::PutSmall { spec, .. }
            | Self::PutShared { spec, .. } => vec![spec],
            Self::PutEach(chunks) => chunks.iter_mut().map(|chunk| &mut chunk.spec).collect(),
            _ => Vec::new(),
        }
    }
}
