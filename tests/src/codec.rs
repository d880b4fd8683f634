//! A plain codec for frames. The proxies use it, and the fuzzer compares the reader of real connections with it.

use bytes::BytesMut;
use gabion_protocol::frame::{Frame, FrameError, FrameLimits, HEADER_BYTES, Head};
use tokio_util::codec::{Decoder, Encoder};

/// Reads and writes whole frames.
#[derive(Debug, Clone, Copy)]
pub struct FrameCodec {
    limits: FrameLimits,
}

impl FrameCodec {
    /// Returns a codec that accepts frames within `limits`.
    #[must_use]
    pub fn new(limits: FrameLimits) -> Self {
        Self { limits }
    }
}

impl Decoder for FrameCodec {
    type Item = Frame;
    type Error = FrameError;

    fn decode(&mut self, bytes: &mut BytesMut) -> Result<Option<Frame>, FrameError> {
        let Some(head) = Head::parse(bytes, self.limits)? else {
            return Ok(None);
        };
        let whole = HEADER_BYTES + head.message_len + head.payload_len;
        if bytes.len() < whole {
            bytes.reserve(whole - bytes.len());
            return Ok(None);
        }
        let header = bytes.split_to(HEADER_BYTES);
        let message = bytes.split_to(head.message_len).freeze();
        head.check(&header, &message)?;
        Ok(Some(Frame {
            kind: head.kind,
            flags: head.flags,
            stream: head.stream,
            message,
            payload: bytes.split_to(head.payload_len).freeze(),
        }))
    }

    fn decode_eof(&mut self, bytes: &mut BytesMut) -> Result<Option<Frame>, FrameError> {
        match self.decode(bytes)? {
            Some(frame) => Ok(Some(frame)),
            None if bytes.is_empty() => Ok(None),
            None => Err(FrameError::Truncated),
        }
    }
}

impl Encoder<Frame> for FrameCodec {
    type Error = FrameError;

    fn encode(&mut self, frame: Frame, out: &mut BytesMut) -> Result<(), FrameError> {
        assert!(
            frame.message.len() <= self.limits.message && frame.payload.len() <= self.limits.payload,
            "the frame exceeds the limits"
        );
        Head::write(
            frame.kind,
            frame.flags,
            frame.stream,
            &frame.message,
            frame.payload.len(),
            out,
        );
        out.extend_from_slice(&frame.payload);
        Ok(())
    }
}
