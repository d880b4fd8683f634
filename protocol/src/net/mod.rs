//! Connections that carry many streams.
//!
//! One task owns each half of a socket. The reader puts each frame into its stream's bounded queue and never waits for
//! one stream; the writer takes frames from one bounded queue and never interleaves two. Either side may open streams:
//! the dialer's ids are odd, the acceptor's even.
//!
//! Invariants: every queue is bounded; a stream whose peer sends beyond its queue is closed, and the connection stays
//! open; a frame error ends the connection, because the beginning of the next frame is then unknown; when a connection
//! ends, every call and stream on it fails at once.
//!
//! A connection is plain or uses TLS, as the [`TlsPolicy`] of its two ends decides. When the cluster's mode changes, a
//! connection that no longer fits is retired: it completes its work, and its dialer opens another for new requests.
//!
//! Start reading at [`dial`] and [`accept`], which both return a [`Connection`].

mod connection;
mod connection_limits;
mod first;
mod handshake;
mod link;
mod listener;
mod pause;
mod reader;
mod timeout;
mod tls;
mod writer;

pub use connection::{Connection, Incoming, Peer, Stream};
pub use connection_limits::{ByRole, ConnectionLimiter, ConnectionLimits, ConnectionPermit, Handshakes};
pub use handshake::{Acceptor, Admit, Check, Dialer, Dialing, accept, dial};
pub use listener::{Accepting, lengthen_queue, next_socket};
#[doc(hidden)]
pub use reader::read_frames;
pub use tls::TlsPolicy;
pub use writer::Outgoing;

#[cfg(test)]
mod tests;
#[cfg(test)]
mod tls_tests;
