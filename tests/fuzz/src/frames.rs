//! The reader that cuts a connection's bytes into frames.
//!
//! However the bytes are split into reads, it agrees with the codec, which sees them all at once. The frames that it returns are
//! within the limits, and encode to exactly the bytes that were sent.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::BytesMut;
use gabion_protocol::frame::{FrameLimits, HEADER_BYTES, Head, Kind};
use gabion_protocol::net::read_frames;
use gabion_tests::codec::FrameCodec;
use tokio::io::{AsyncRead, ReadBuf};
use tokio_util::codec::{Decoder as _, Encoder as _};

use crate::{Target, block_on, golden};

/// The first byte of an input is the size of a read, with 0 for no limit. The rest is what the peer sends.
pub const TARGET: Target = Target {
    name: "frames",
    seeds,
    check,
    memory_bytes_max: 512 << 10,
};

/// Limits that allow payloads, and are low enough for inputs to reach them.
const WITH_PAYLOADS: FrameLimits = FrameLimits {
    message: 8 << 10,
    payload: 40 << 10,
};

fn seeds() -> Vec<Vec<u8>> {
    let seed = |read_bytes: u8, messages: &[(Kind, Vec<u8>)], payload: &[u8]| {
        let mut seed = BytesMut::from(&[read_bytes][..]);
        for (kind, message) in messages {
            Head::write(*kind, 0, 1, message, payload.len(), &mut seed);
            seed.extend_from_slice(payload);
        }
        seed.to_vec()
    };
    let handshake = golden::handshake();
    let mut seeds = vec![seed(0, &handshake, b""), seed(1, &handshake, b"")];
    seeds.extend(golden::messages("master request").map(|message| seed(0, &[(Kind::MasterRequest, message)], b"")));
    seeds.extend(golden::messages("data request").map(|message| seed(7, &[(Kind::DataRequest, message)], b"data")));
    seeds
}

fn check(input: &[u8]) -> bool {
    let Some((read_bytes, sent)) = input.split_first() else {
        return false;
    };
    let read_bytes = if *read_bytes == 0 {
        usize::MAX
    } else {
        usize::from(*read_bytes)
    };
    // A mutation rarely keeps a checksum right, but an attacker would.
    let repaired = with_right_checksums(sent);
    compare(&repaired, read_bytes, FrameLimits::HELLO);
    compare(&repaired, read_bytes, WITH_PAYLOADS);
    let is_accepted = compare(sent, read_bytes, WITH_PAYLOADS);
    assert!(!is_accepted || sent == repaired, "a wrong checksum was accepted");
    is_accepted
}

/// Returns whether `sent` consists of valid frames.
fn compare(sent: &[u8], read_bytes: usize, limits: FrameLimits) -> bool {
    let (mut codec, mut undecoded, mut encoded) = (FrameCodec::new(limits), BytesMut::from(sent), BytesMut::new());
    let end = block_on(read_frames(Pieces { sent, read_bytes }, limits, |frame| {
        assert_eq!(codec.decode_eof(&mut undecoded).ok().flatten().as_ref(), Some(&frame));
        codec.encode(frame, &mut encoded).expect("a frame is within the limits");
    }));
    assert!(sent.starts_with(&encoded));
    match (end, codec.decode_eof(&mut undecoded)) {
        (Ok(()), Ok(None)) => assert_eq!(encoded.len(), sent.len()),
        // The causes may differ, because only the reader verifies the checksum before the payload has arrived.
        (Err(_), Err(_)) => return false,
        (reader, codec) => panic!("the reader ends with {reader:?}, but the codec with {codec:?}"),
    }
    true
}

fn with_right_checksums(sent: &[u8]) -> Vec<u8> {
    let (mut repaired, mut start) = (sent.to_vec(), 0);
    while let Some(rest) = sent.get(start..)
        && let Ok(Some(head)) = Head::parse(rest, FrameLimits::FULL)
        && let Some(message) = rest[HEADER_BYTES..].get(..head.message_len)
    {
        let mut right = BytesMut::new();
        Head::write(
            head.kind,
            head.flags,
            head.stream,
            message,
            head.payload_len,
            &mut right,
        );
        repaired[start..][..right.len()].copy_from_slice(&right);
        start += right.len() + head.payload_len;
    }
    repaired
}

/// A connection that returns at most `read_bytes` at a time.
struct Pieces<'a> {
    sent: &'a [u8],
    read_bytes: usize,
}

impl AsyncRead for Pieces<'_> {
    fn poll_read(mut self: Pin<&mut Self>, _: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let (piece, rest) = self
            .sent
            .split_at(self.sent.len().min(self.read_bytes).min(buffer.remaining()));
        buffer.put_slice(piece);
        self.sent = rest;
        Poll::Ready(Ok(()))
    }
}
