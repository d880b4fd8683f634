//! TLS 1.3 below the frames, without certificates. `docs/design/wire.md` gives the reasons for the design.
//!
//! | module | subject |
//! |---|---|
//! | `policy` | what a process knows about its cluster's mode, and what follows for a connection |
//! | `session` | the TLS handshake, which rustls runs |
//! | `provider` | gives rustls the algorithms of ring |
//! | `records` | seals and opens records in place, and updates the keys |
//! | `reader` | the read half of a socket, with or without TLS |
//! | `plaintext` | copies frames and ranges of files into records |

mod plaintext;
mod policy;
mod provider;
mod reader;
mod records;
mod session;

pub(super) use plaintext::{Body, Plaintext};
pub use policy::TlsPolicy;
pub(super) use policy::Verdict;
pub(super) use reader::ReadHalf;
pub(super) use records::Sealer;
pub(super) use session::{FIRST_BYTE, Session};

#[cfg(test)]
mod tests;
