//! Chooses the client for a call. A program may change its umask at any time, but a client has only one.

use std::collections::HashMap;

use gabion_client::{Client, process_umask};
use parking_lot::Mutex;
use pyo3::PyResult;

use crate::runtime;

pub(crate) struct Clients {
    /// The client for the calls that create nothing.
    pub(crate) first: Client,
    by_umask: Mutex<HashMap<u32, Client>>,
}

impl Clients {
    /// Begins with the client `first`, which has this `umask`.
    pub(crate) fn new(first: Client, umask: u32) -> Self {
        let by_umask = Mutex::new(HashMap::from([(umask, first.clone())]));
        Self { first, by_umask }
    }

    /// Returns a client that has the present umask of the process, and that umask.
    pub(crate) fn creator(&self) -> PyResult<(Client, u32)> {
        let (umask, _context) = (process_umask(), runtime::current()?.enter());
        let mut clients = self.by_umask.lock();
        let client = clients.entry(umask).or_insert_with(|| self.first.with_umask(umask));
        Ok((client.clone(), umask))
    }
}
