//! Renews the leases of the uploads that a client has open.

use std::collections::BTreeMap;
use std::sync::Arc;

use gabion_protocol::ids::{Ino, UploadGeneration};
use gabion_protocol::limits::BATCH_ROWS_MAX;
use gabion_protocol::messages::master::Op;
use parking_lot::Mutex;

use crate::connections::masters::{Masters, Session};

/// The open uploads, chunk pools and copies of directories of a client, each with the session that opened it.
#[derive(Debug, Default)]
pub(crate) struct UploadLeases(Mutex<BTreeMap<Ino, (UploadGeneration, Arc<Session>)>>);

/// One session's open uploads.
type OfSession = (Arc<Session>, Vec<(Ino, UploadGeneration)>);

impl UploadLeases {
    /// Renews the lease of an upload, a chunk pool or a directory's copy from this call on.
    pub(crate) fn keep(&self, ino: Ino, generation: UploadGeneration, session: &Arc<Session>) {
        self.0.lock().insert(ino, (generation, Arc::clone(session)));
    }

    /// Stops renewing the lease of `ino`.
    pub(crate) fn close(&self, ino: Ino) {
        self.0.lock().remove(&ino);
    }

    fn by_session(&self) -> Vec<OfSession> {
        let mut sessions: Vec<OfSession> = Vec::new();
        for (ino, (generation, session)) in &*self.0.lock() {
            match sessions.iter_mut().find(|(known, _)| Arc::ptr_eq(known, session)) {
                Some((_, uploads)) => uploads.push((*ino, *generation)),
                None => sessions.push((Arc::clone(session), vec![(*ino, *generation)])),
            }
        }
        sessions
    }
    /// Renews all leases once.
    pub(super) async fn renew(&self, masters: &Masters) {
        for (session, uploads) in self.by_session() {
            for uploads in uploads.chunks(BATCH_ROWS_MAX) {
                let op = Op::Renew {
                    uploads: uploads.to_vec(),
                };
                if let Err(error) = masters.command_in(&session, op).await {
                    tracing::warn!(%error, "failed to renew the leases for uploads in progress");
                }
            }
        }
    }
}
