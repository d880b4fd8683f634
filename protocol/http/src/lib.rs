//! HTTP and HTTPS for Gabion's programs. This crate enables a provider of rustls, so the client library must not depend on it.

mod tls;

pub use tls::{Acceptor, CONNECTION_BYTES, CertificateFiles, TlsStream, client_speaks_tls, provide_for_clients};
