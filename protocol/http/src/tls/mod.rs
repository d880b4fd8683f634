//! The certificate of an HTTPS server. Gabion's own connections need no certificates.
//!
//! | module | subject |
//! |---|---|
//! | `files` | names and reads the two files |
//! | `pem` | finds certificates and keys in a file |
//! | `x509` | reads a certificate's dates and public key |
//! | `certificate` | checks that the files belong together, and configures TLS |
//! | `renewal` | decides when to replace the certificate, and what to log |
//! | `acceptor` | performs handshakes, and watches the files |
//!
//! A server does not start with files that it cannot use, but it does start with a certificate that is outside its dates,
//! as nginx and Apache do. Dates go wrong without anybody changing anything, and on all servers at once, so a refusal would
//! turn the next power failure into an outage. [`Acceptor::check`] is strict about dates.

mod acceptor;
mod certificate;
mod files;
mod pem;
mod renewal;
#[cfg(test)]
mod tests;
mod x509;

pub use acceptor::{Acceptor, CONNECTION_BYTES};
pub(crate) use certificate::provider;
pub use files::CertificateFiles;
