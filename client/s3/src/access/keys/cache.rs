//! The access keys as a gateway knows them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use gabion_client::Error;
use parking_lot::Mutex;

use super::{AccessKey, CACHE_TIME, KeyStore};

/// The keys as a gateway knows them. A new key is found at once; one that was removed lasts for [`CACHE_TIME`].
pub(crate) struct KeyCache {
    /// Locked while the keys are read: however many unknown names are sent, the masters get one query at a time.
    store: tokio::sync::Mutex<KeyStore>,
    last: Mutex<Option<Arc<Reading>>>,
}

struct Reading {
    began: Instant,
    ended: Instant,
    keys: Result<BTreeMap<String, AccessKey>, Error>,
}

impl KeyCache {
    pub(crate) fn new(store: KeyStore) -> Self {
        Self {
            store: store.into(),
            last: Mutex::default(),
        }
    }

    /// Returns the key `name`, or `None` if there is none. Fails if the masters cannot be reached.
    pub(crate) async fn find(&self, name: &str) -> Result<Option<AccessKey>, Error> {
        let asked = Instant::now();
        if let Some(answer) = self.cached(name, asked) {
            return answer;
        }
        let store = self.store.lock().await;
        loop {
            if let Some(answer) = self.cached(name, asked) {
                return answer;
            }
            let began = Instant::now();
            let keys = store.all().await;
            let ended = Instant::now();
            *self.last.lock() = Some(Arc::new(Reading { began, ended, keys }));
        }
    }

    /// Returns the answer for a request that arrived at `asked`, if the last reading is recent enough for it.
    fn cached(&self, name: &str, asked: Instant) -> Option<Result<Option<AccessKey>, Error>> {
        let last = self.last.lock().clone()?;
        match last.keys.as_ref().map(|keys| keys.get(name)) {
            Ok(Some(key)) => (asked < last.began + CACHE_TIME).then(|| Ok(Some(key.clone()))),
            Ok(None) => (asked <= last.began).then_some(Ok(None)),
            // All that waited share a failure, instead of waiting for the masters one after the other.
            Err(error) => (asked <= last.ended).then(|| Err(error.clone())),
        }
    }
}
