//! The frame in which every message travels, for control, data and Raft **[format]**.
//!
//! ```text
//! magic u32 | version u8 | kind u8 | flags u16 | stream u64 | message_len u32 | payload_len u32 | crc u32
//! message (postcard) | payload (raw bytes serde never touches)
//! ```
//!
//! All numbers are big-endian. The CRC covers the 24 bytes before it and the message; the payload has its own CRCs,
//! which are in the message. Lengths are checked before anything is allocated: a peer cannot make this process allocate
//! more than [`FrameLimits`] permit, and not even that before it has sent the header.

use bytes::{Buf, BufMut, Bytes, BytesMut};

use crate::limits::{HELLO_BYTES_MAX, MESSAGE_BYTES_MAX, PAYLOAD_BYTES_MAX};

/// The first bytes of every frame, `GBN1`.
pub const MAGIC: u32 = 0x4742_4e31;
/// The version of the frame format.
pub const FRAME_VERSION: u8 = 1;
/// Length of the header, bytes.
pub const HEADER_BYTES: usize = 28;

macro_rules! kinds {
    ($($(#[$doc:meta])* $kind:ident = $number:literal,)*) => {
        /// The family that a frame's message belongs to. The numbers are the wire format: never reused.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
        #[repr(u8)]
        pub enum Kind {
            $($(#[$doc])* $kind = $number,)*
        }

        impl Kind {
            fn from_number(number: u8) -> Option<Self> {
                match number {
                    $($number => Some(Self::$kind),)*
                    _ => None,
                }
            }
        }
    };
}

kinds! {
    /// The dialer's hello.
    Hello = 1,
    /// The acceptor's challenge.
    Challenge = 2,
    /// The dialer's proof.
    Proof = 3,
    /// The acceptor's welcome.
    Welcome = 4,
    /// A frame without a message, which shows that the connection is alive.
    KeepAlive = 5,
    /// The acceptor's answer to a plain hello, without a message: begin again with TLS, on this socket.
    StartTls = 6,
    /// A frame without a message, with which the acceptor asks the dialer to replace a plain connection.
    Retire = 7,
    /// A master's [`crate::tls::TlsSetting`]. It counts only on an encrypted connection.
    TlsSetting = 8,
    /// The dialer's proof and its machine's tag, if it asks a follower to relay the connection to the leader.
    Relay = 9,
    /// The first frame of a relayed connection, with the dialer's address. The leader echoes it without a message.
    Relayed = 10,
    /// A frame without a message, which asks how long the peer has worked for this connection.
    TimesRequest = 11,
    /// The answer to a [`Self::TimesRequest`]: [`crate::net::Times`].
    TimesResponse = 12,
    /// A request to a master: [`crate::messages::master::Envelope`].
    MasterRequest = 16,
    /// The answer to a [`Self::MasterRequest`].
    MasterResponse = 17,
    /// A request to a chunkserver: [`crate::messages::data::Request`].
    DataRequest = 32,
    /// The answer to a [`Self::DataRequest`].
    DataResponse = 33,
    /// A frame down a write stream: [`crate::messages::data::ToServer`].
    ToServer = 34,
    /// A frame up a write stream: [`crate::messages::data::FromServer`].
    FromServer = 35,
    /// A request from one master to another.
    RaftRequest = 48,
    /// The answer to a [`Self::RaftRequest`].
    RaftResponse = 49,
    /// A frame of a longer exchange between masters, from the side that opened it.
    RaftDown = 50,
    /// A frame of such an exchange from the other side.
    RaftUp = 51,
}

/// One frame with its message and payload.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Frame {
    /// The family of the message.
    pub kind: Kind,
    /// Reserved; 0.
    pub flags: u16,
    /// The id of the call or stream that the frame belongs to.
    pub stream: u64,
    /// The message, encoded by postcard.
    pub message: Bytes,
    /// The payload: raw bytes of files, or of Raft.
    pub payload: Bytes,
}

/// The largest lengths that a frame may have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FrameLimits {
    /// Most bytes of the message.
    pub message: usize,
    /// Most bytes of the payload.
    pub payload: usize,
}

impl FrameLimits {
    /// The limits until the peer has proved its identity.
    pub const HELLO: Self = Self {
        message: HELLO_BYTES_MAX - HEADER_BYTES,
        payload: 0,
    };
    /// The limits after that.
    pub const FULL: Self = Self {
        message: MESSAGE_BYTES_MAX,
        payload: PAYLOAD_BYTES_MAX,
    };
}

/// Why bytes are not a frame. After any of these errors the connection must be closed, because the beginning of the
/// next frame is unknown.
#[derive(Debug, thiserror::Error)]
pub enum FrameError {
    /// The connection failed.
    #[error("the connection failed: {0}")]
    Io(#[from] std::io::Error),
    /// The connection ended within a frame.
    #[error("the connection was closed in the middle of a frame")]
    Truncated,
    /// The peer does not speak Gabion's protocol.
    #[error("{}", describe_magic(*.0))]
    Magic(u32),
    /// The peer uses another version of the frame format.
    #[error("unsupported frame version {0} (expected {FRAME_VERSION})")]
    Version(u8),
    /// The kind of the frame is unknown.
    #[error("unknown frame kind {0}")]
    Kind(u8),
    /// The message or payload is longer than permitted.
    #[error("{what} of {len} bytes exceeds the limit of {max} bytes")]
    TooLong {
        /// `message` or `payload`.
        what: &'static str,
        /// The length in the header.
        len: usize,
        /// The limit.
        max: usize,
    },
    /// Header or message do not match their CRC.
    #[error("frame checksum mismatch")]
    Checksum,
}

/// The parsed header of a frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Head {
    /// The family of the message.
    pub kind: Kind,
    /// Reserved; 0.
    pub flags: u16,
    /// The id of the call or stream that the frame belongs to.
    pub stream: u64,
    /// Length of the message, bytes.
    pub message_len: usize,
    /// Length of the payload, bytes.
    pub payload_len: usize,
    crc: u32,
}

impl Head {
    /// Parses the header at the beginning of `bytes`; returns `None` if there are fewer than [`HEADER_BYTES`].
    ///
    /// # Errors
    /// [`FrameError`] if the bytes are no header, or if it declares lengths beyond `limits`.
    pub fn parse(bytes: &[u8], limits: FrameLimits) -> Result<Option<Self>, FrameError> {
        let Some(mut header) = bytes.get(..HEADER_BYTES) else {
            // A peer that does not speak this protocol gets its error after four bytes, not after a timeout.
            if let Some(mut magic) = bytes.get(..4) {
                check_magic(magic.get_u32())?;
            }
            return Ok(None);
        };
        check_magic(header.get_u32())?;
        let version = header.get_u8();
        if version != FRAME_VERSION {
            return Err(FrameError::Version(version));
        }
        let kind = header.get_u8();
        let head = Self {
            kind: Kind::from_number(kind).ok_or(FrameError::Kind(kind))?,
            flags: header.get_u16(),
            stream: header.get_u64(),
            message_len: header.get_u32() as usize,
            payload_len: header.get_u32() as usize,
            crc: header.get_u32(),
        };
        check_len("message", head.message_len, limits.message)?;
        check_len("payload", head.payload_len, limits.payload)?;
        Ok(Some(head))
    }

    /// Checks that `header` and `message` match the CRC in the header.
    ///
    /// # Errors
    /// [`FrameError::Checksum`] if they do not.
    pub fn check(&self, header: &[u8], message: &[u8]) -> Result<(), FrameError> {
        if frame_crc(&header[..HEADER_BYTES - 4], message) == self.crc {
            Ok(())
        } else {
            Err(FrameError::Checksum)
        }
    }

    /// Appends to `out` the header of a frame with this message and a payload of `payload_len` bytes, then the message.
    pub fn write(kind: Kind, flags: u16, stream: u64, message: &[u8], payload_len: usize, out: &mut BytesMut) {
        out.reserve(HEADER_BYTES + message.len());
        let start = out.len();
        out.put_u32(MAGIC);
        out.put_u8(FRAME_VERSION);
        out.put_u8(kind as u8);
        out.put_u16(flags);
        out.put_u64(stream);
        out.put_u32(message.len() as u32);
        out.put_u32(payload_len as u32);
        let crc = frame_crc(&out[start..], message);
        out.put_u32(crc);
        out.put_slice(message);
    }
}

fn describe_magic(magic: u32) -> String {
    match &magic.to_be_bytes() {
        b"HTTP" => "this is an HTTP port; use the client port, which by default is 50 lower".to_owned(),
        _ => format!("not a Gabion frame (magic {magic:08x})"),
    }
}

fn check_magic(magic: u32) -> Result<(), FrameError> {
    if magic == MAGIC {
        Ok(())
    } else {
        Err(FrameError::Magic(magic))
    }
}

fn check_len(what: &'static str, len: usize, max: usize) -> Result<(), FrameError> {
    if len <= max {
        Ok(())
    } else {
        Err(FrameError::TooLong { what, len, max })
    }
}

fn frame_crc(header: &[u8], message: &[u8]) -> u32 {
    let mut hash = crc32fast::Hasher::new();
    hash.update(header);
    hash.update(message);
    hash.finalize()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use tokio::io::AsyncRead;

    use super::*;
    use crate::net::read_frames;

    fn frame(message: &[u8], payload: &[u8]) -> Frame {
        Frame {
            kind: Kind::DataRequest,
            flags: 0,
            stream: 0x0102_0304_0506_0708,
            message: Bytes::copy_from_slice(message),
            payload: Bytes::copy_from_slice(payload),
        }
    }

    fn encoded(frame: Frame) -> BytesMut {
        let mut bytes = BytesMut::new();
        Head::write(
            frame.kind,
            frame.flags,
            frame.stream,
            &frame.message,
            frame.payload.len(),
            &mut bytes,
        );
        bytes.extend_from_slice(&frame.payload);
        bytes
    }

    /// Returns the frames that a connection finds in `source`.
    fn read(source: impl AsyncRead + Unpin, limits: FrameLimits) -> Result<Vec<Frame>, FrameError> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build()?;
        let mut frames = Vec::new();
        runtime.block_on(read_frames(source, limits, |frame| frames.push(frame)))?;
        Ok(frames)
    }

    #[test]
    fn golden_frame() {
        let bytes = encoded(frame(b"hi", b"data"));
        let mut expected = b"GBN1".to_vec();
        expected.extend([1, 32, 0, 0, 1, 2, 3, 4, 5, 6, 7, 8, 0, 0, 0, 2, 0, 0, 0, 4]);
        let crc = frame_crc(&expected, b"hi");
        assert_eq!(crc, 0xbf4d_65bb);
        expected.extend(crc.to_be_bytes());
        expected.extend(b"hidata");
        assert_eq!(bytes, expected);
    }

    #[test]
    fn lengths_are_refused_before_anything_is_allocated() {
        for (message, payload) in [(u32::MAX, 0), (0, u32::MAX), (MESSAGE_BYTES_MAX as u32 + 1, 0)] {
            let mut bytes = BytesMut::new();
            Head::write(Kind::Hello, 0, 1, b"", 0, &mut bytes);
            bytes[16..20].copy_from_slice(&message.to_be_bytes());
            bytes[20..24].copy_from_slice(&payload.to_be_bytes());
            let result = read(&bytes[..], FrameLimits::FULL);
            assert!(matches!(result, Err(FrameError::TooLong { .. })));
        }
        let bytes = encoded(frame(&[0; HELLO_BYTES_MAX], b""));
        assert!(read(&bytes[..], FrameLimits::HELLO).is_err(), "hello limit");
    }

    #[test]
    fn a_stranger_is_told_at_the_fourth_byte() {
        assert!(matches!(
            read(&b"GET "[..], FrameLimits::FULL),
            Err(FrameError::Magic(_))
        ));
    }

    #[test]
    fn every_flipped_bit_of_header_and_message_is_found() {
        let good = encoded(frame(b"message", b""));
        for bit in 0..good.len() * 8 {
            let mut bytes = good.clone();
            bytes[bit / 8] ^= 1 << (bit % 8);
            // A longer length leaves the frame incomplete: the end of the connection then refuses it.
            assert!(read(&bytes[..], FrameLimits::FULL).is_err(), "bit {bit}");
        }
    }

    proptest! {
        #[test]
        fn any_bytes_give_frames_or_an_error(bytes: Vec<u8>, prefix in 0usize..30) {
            let mut all = encoded(frame(b"m", b"p"));
            all.truncate(prefix);
            all.extend_from_slice(&bytes);
            let _ = read(&all[..], FrameLimits::HELLO);
        }

        #[test]
        fn frames_survive_any_cut(message: Vec<u8>, payload: Vec<u8>, cut: prop::sample::Index) {
            let sent = frame(&message, &payload);
            let bytes = encoded(sent.clone());
            let (first, rest) = bytes.split_at(cut.index(bytes.len()));
            let pieces = tokio::io::AsyncReadExt::chain(first, rest);
            prop_assert_eq!(read(pieces, FrameLimits::FULL).unwrap(), vec![sent]);
        }
    }
}
