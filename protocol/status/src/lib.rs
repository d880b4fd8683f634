//! The HTTP port of masters and chunkservers: probes, metrics and the status page.
//!
//! | module | what it does |
//! |---|---|
//! | `settings` | the setting `http`, and those for the token and the certificate |
//! | `port` | listens, and limits connections |
//! | `access` | decides who may read |
//! | `routes` | answers one request |
//! | `source` | what a server tells its port |
//! | [`metrics`] | what is counted, and the text for Prometheus |
//! | `page` | the status page: pure functions from an overview to HTML |
//! | `probe` | asks a running server whether it is ready |
//!
//! Invariants: no request changes anything; no answer names a file or holds a key; the number of metrics does not grow with
//! files, chunks or clients.

mod access;
pub mod metrics;
mod page;
mod port;
mod probe;
mod routes;
mod settings;
mod source;

pub use port::HttpPort;
#[doc(hidden)]
pub use port::respond_in_memory;
pub use probe::probe;
pub use settings::HttpSettings;
pub use source::{ClusterSource, Source, Subject};
