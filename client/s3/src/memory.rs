//! How `--memory` is divided: half for the bytes that the client library holds, a quarter for running requests, and a
//! quarter for the buffers of connections.

/// The least memory that a gateway works with.
pub(crate) const BYTES_MIN: u64 = 64 << 20;
/// What a running request holds outside the library: a piece of an object, or a page of keys.
pub(crate) const REQUEST_BYTES: u64 = 1 << 20;
/// The buffer of a connection, into which the headers of a request must fit.
pub(crate) const CONNECTION_BYTES: usize = 128 << 10;

/// The limits that keep a gateway within its memory.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Budget {
    /// Clients of the cluster. There are several because each has one session, with at most 64 unanswered commands.
    pub(crate) clients: u64,
    /// Memory of each client.
    pub(crate) client_bytes: u64,
    /// Requests that run at the same time.
    pub(crate) requests: usize,
    /// Open connections.
    pub(crate) connections: usize,
}

impl Budget {
    /// Divides `bytes` in a process that may have `files` open files. TLS adds `tls_bytes` to each connection.
    pub(crate) fn new(bytes: u64, files: u64, tls_bytes: usize) -> Self {
        let requests = bytes / 4 / REQUEST_BYTES;
        let clients = (requests / 64).clamp(1, 4);
        Self {
            clients,
            client_bytes: bytes / 2 / clients,
            requests: requests as usize,
            // The other files are for connections to the cluster.
            connections: (bytes / 4 / (CONNECTION_BYTES + tls_bytes) as u64).min(files / 2) as usize,
        }
    }
}
