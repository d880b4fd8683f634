//! The storage class of a disk, and the space that it has promised to open chunks.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use gabion_protocol::StorageClass;

use super::device::queue_setting;

/// Returns the class that the kernel reports for the device under `dir`. Nothing is measured, because a class that changed from
/// one start to the next would move data.
pub(super) fn detect(dir: &Path) -> Option<StorageClass> {
    queue_setting(dir, "rotational").map(|flag| {
        if flag == 0 {
            StorageClass::Ssd
        } else {
            StorageClass::Hdd
        }
    })
}

/// The bytes that the open chunks of a disk may grow to. Without them, many writers at once would all choose the same small SSD.
#[derive(Debug, Default)]
pub(in crate::storage) struct Promises(Arc<AtomicU64>);

/// The share of one open chunk, until this is dropped.
#[derive(Debug)]
pub(in crate::storage) struct Promise {
    total: Arc<AtomicU64>,
    bytes: u64,
}

impl Promises {
    pub(in crate::storage) fn add(&self, bytes: u64) -> Promise {
        self.0.fetch_add(bytes, Ordering::Relaxed);
        Promise {
            total: Arc::clone(&self.0),
            bytes,
        }
    }

    pub(in crate::storage) fn bytes(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

impl Drop for Promise {
    fn drop(&mut self) {
        self.total.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}
