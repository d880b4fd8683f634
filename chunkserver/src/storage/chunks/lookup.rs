//! What the disks of a server answer to a lookup of a chunk, and which of several records counts.

use std::sync::Arc;

use crate::storage::disks::disk::Disk;
use crate::storage::error::DiskError;
use crate::storage::index::record::{Record, State};

/// A chunk's record and the disk that holds it.
#[derive(Debug, Clone)]
pub(in crate::storage) struct Found {
    pub(in crate::storage) disk: Arc<Disk>,
    pub(in crate::storage) record: Arc<Record>,
}

/// What the disks answered to a lookup of one chunk.
#[derive(Debug, Default)]
pub(in crate::storage) struct LookupResult {
    /// The records found, at most one on each disk.
    pub(in crate::storage) found: Vec<Found>,
    /// The error of a disk that is out of service.
    pub(in crate::storage) failed: Option<DiskError>,
    /// The error of a disk that is in service but could not answer.
    pub(in crate::storage) unknown: Option<DiskError>,
}

impl LookupResult {
    /// Adds the answer of one disk.
    pub(in crate::storage) fn add(&mut self, disk: &Arc<Disk>, record: Result<Option<Record>, DiskError>) {
        match record {
            Ok(Some(record)) => self.found.push(Found {
                disk: Arc::clone(disk),
                record: Arc::new(record),
            }),
            Ok(None) => {}
            Err(e) => {
                disk.record_error(&e);
                if disk.serves() {
                    self.unknown = Some(e);
                } else {
                    self.failed = Some(e);
                }
            }
        }
    }

    /// Returns the record that counts among those that `wanted` accepts: a sealed one, else that of the highest generation, which
    /// fences older ones, on whichever disk it is.
    pub(in crate::storage) fn best(&self, wanted: impl Fn(&Record) -> bool) -> Option<Found> {
        let wanted = self.found.iter().filter(|found| wanted(&found.record));
        let best = wanted.max_by_key(|found| {
            let Record {
                state,
                generation,
                replica,
                ..
            } = *found.record;
            (state == State::Sealed, generation, state == State::SetAside, replica)
        });
        best.cloned()
    }
}
