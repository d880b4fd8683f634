//! TLS 1.3 below the frames, without certificates. `docs/design/wire.md` gives the reasons for the design.
//!
//! | module | subject |
//! |---|---|
//! | `policy` | what a process knows about its cluster's mode, and what follows for a connection |
//! | `config` | what rustls negotiates |
//! | `provider` | gives rustls the algorithms of ring |
//! | `session` | one connection of rustls: its handshake, and the bytes that go in and out |
//! | `reader` | the read half of a socket, with or without TLS |

mod config;
mod policy;
mod provider;
mod reader;
mod session;

pub use config::{own_client_config, own_server_config};
pub use policy::TlsPolicy;
pub(super) use reader::ReadHalf;
pub(super) use session::{BATCH_BYTES, FIRST_BYTE, Session};

#[cfg(test)]
mod tests;
