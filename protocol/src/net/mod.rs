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
//! A connection ends within about a second if its path delivers nothing, but not if its peer is only busy ([`liveness`]).
//!
//! Start reading at [`dial`] and [`accept`], which both return a [`Connection`].

mod connection;
mod connection_limits;
mod first;
mod handshake;
mod lanes;
mod link;
mod listener;
mod liveness;
mod reader;
mod relay;
mod seats;
mod timeout;
mod tls;
mod writer;

pub use crate::round_trip::timeout_for;
pub use connection::{Connection, Incoming, Peer, Stopwatches, Stream, Times};
pub use connection_limits::{ByRole, ConnectionLimiter, ConnectionLimits, ConnectionPermit, Handshakes};
pub use first::{Observer, Progress};
pub use handshake::{
    Accepted, Acceptor, Admit, Check, Dialer, Dialing, HANDSHAKE_MAX, accept, dial, dial_early, dial_full_size,
    dial_relayed,
};
pub(crate) use handshake::{Mode, dial_observed};
pub use lanes::{LANES_MAX, Lanes};
pub use listener::{Accepting, lengthen_queue, next_socket};
pub use liveness::{Gauge, PathStats, names_loopback};
#[doc(hidden)]
pub use reader::read_frames;
pub use relay::RelayRequest;
pub use tls::TlsPolicy;
#[doc(hidden)]
pub use tls::{own_client_config, own_server_config};
pub use writer::Outgoing;

#[cfg(test)]
mod dial_tests;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod tls_tests;
