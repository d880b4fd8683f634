//! Allows one call at a time for each volume. A caller that has timed out repeats its call while the first one still runs.

use std::collections::BTreeSet;

use parking_lot::Mutex;

use crate::status::{Code, Status};

#[derive(Default)]
pub(crate) struct Busy(Mutex<BTreeSet<String>>);

/// Keeps other calls away until it is dropped.
pub(crate) struct Turn<'a>(&'a Busy, String);

impl Busy {
    pub(crate) fn enter(&self, name: &str) -> Result<Turn<'_>, Status> {
        match self.0.lock().insert(name.to_owned()) {
            true => Ok(Turn(self, name.to_owned())),
            false => Err(Code::Aborted.because(format!("another operation on {name:?} is still in progress"))),
        }
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        self.0.0.lock().remove(&self.1);
    }
}
