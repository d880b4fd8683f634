//! HTTP and HTTPS for Gabion's programs. This crate enables a provider of rustls, so the client library must not depend on it.
//!
//! | module | subject |
//! |---|---|
//! | `server` | accepts connections for the status port, the S3 gateway and the web console |
//! | `tls` | loads a server's certificate, and follows its renewals |
//! | `client` | prepares `reqwest` for requests to other servers |

mod client;
mod server;
mod tls;

pub use client::{client, with_causes};
pub use server::{Connection, Handler, Server, WhenFull};
pub use tls::{Acceptor, CONNECTION_BYTES, CertificateFiles};
