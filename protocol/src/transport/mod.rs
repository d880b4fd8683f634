//! What connections are made of: frames, the handshake, buffers and timing.

pub mod batcher;
pub mod buffer;
#[doc(hidden)]
pub mod busy_time;
pub mod frame;
pub mod hello;
pub mod round_trip;
pub mod tls;
