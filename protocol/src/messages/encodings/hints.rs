//! Encodes the hints of a write request as a [`Request::Hints`] in front of it. A request without hints has no such prefix.

use std::fmt;

use serde::de::{Error as _, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::messages::data::{Request, WriteSpec};

/// Encodes a request without its hints, with the inherent function that `#[serde(remote = "Self")]` has derived.
#[derive(Serialize)]
struct Outgoing<'a>(#[serde(with = "Request")] &'a Request);

/// Decodes a request without its hints.
#[derive(Deserialize)]
struct Incoming(#[serde(with = "Request")] Request);

impl Serialize for Request {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let specs = self.specs();
        if specs.iter().all(|spec| spec.hint.is_empty()) {
            return Outgoing(self).serialize(serializer);
        }
        let hints = Self::Hints(specs.into_iter().map(|spec| spec.hint.clone()).collect());
        (Outgoing(&hints), Outgoing(self)).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Request {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        // Postcard does not encode the length of a tuple, so the reader may stop after the first element.
        deserializer.deserialize_tuple(2, Reader)
    }
}

struct Reader;

impl<'de> Visitor<'de> for Reader {
    type Value = Request;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a request")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut parts: A) -> Result<Request, A::Error> {
        let mut next = || match parts.next_element()? {
            Some(Incoming(request)) => Ok(request),
            None => Err(A::Error::custom("the request is missing")),
        };
        let (hints, mut request) = match next()? {
            Request::Hints(hints) => (hints, next()?),
            request => return Ok(request),
        };
        let specs = request.specs_mut();
        if specs.len() != hints.len() {
            return Err(A::Error::custom("each chunk must have one hint"));
        }
        for (spec, hint) in specs.into_iter().zip(hints) {
            spec.hint = hint;
        }
        Ok(request)
    }
}

impl Request {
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
