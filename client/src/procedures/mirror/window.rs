//! Keeps enough reads in flight to fill a long link, across all files. On a narrow link, more of them would queue until they time out.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use gabion_protocol::limits::PACKET_BYTES;
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

use crate::data::state::ClientState;
use crate::policy::long_link;
use crate::{Error, FileReader};

/// The most bytes of one read.
pub(super) const READ_BYTES: u64 = PACKET_BYTES as u64;
/// All reads may share one connection, which has [`gabion_protocol::limits::STREAMS_PER_CONNECTION_MAX`] streams.
const READS_MAX: usize = 768;
/// The shortest round trip that the window is sized for. Behind a tunnel or a proxy, the kernel measures only the first hop.
const DISTANCE_MIN: Duration = Duration::from_millis(50);

pub(super) type Reading = AbortOnDropHandle<Result<Bytes, Error>>;

struct Load {
    reads: usize,
    bytes: u64,
    /// The limit for `bytes`, in full reads.
    limit: usize,
}

#[derive(Clone)]
pub(super) struct Window {
    source: Arc<ClientState>,
    load: watch::Sender<Load>,
}

impl Window {
    pub(super) fn new(source: &Arc<ClientState>) -> Self {
        let load = Load {
            reads: 0,
            bytes: 0,
            limit: source.config.reads_in_flight.max(1),
        };
        Self {
            source: Arc::clone(source),
            load: watch::Sender::new(load),
        }
    }

    /// Waits for room in the window, and then starts a read in the background.
    /// `blame` adds the site to its error.
    pub(super) async fn read(
        &self,
        file: FileReader,
        offset: u64,
        length: u64,
        blame: impl Fn(Error) -> Error + Send + 'static,
    ) -> Reading {
        let has_room = |load: &Load| load.reads < READS_MAX && load.bytes + length <= load.limit as u64 * READ_BYTES;
        // This cannot fail while the sender exists.
        let _ = self.load.subscribe().wait_for(has_room).await;
        self.load
            .send_modify(|load| (load.reads, load.bytes) = (load.reads + 1, load.bytes + length));
        let (source, load, began) = (Arc::clone(&self.source), self.load.clone(), Instant::now());
        AbortOnDropHandle::new(tokio::spawn(async move {
            let bytes = file.read_at(offset, length).await;
            // A short read says little about the width of the link.
            let distance = (length >= READ_BYTES / 32).then(|| source.servers.distance(&source.masters));
            load.send_modify(|load| {
                (load.reads, load.bytes) = (load.reads - 1, load.bytes - length);
                if let Some(distance) = distance {
                    load.limit = long_link::reads_in_flight(
                        load.limit,
                        source.config.reads_in_flight.max(1),
                        began.elapsed(),
                        distance.max(DISTANCE_MIN),
                        source.servers.is_fast(),
                    );
                }
            });
            bytes.map(crate::data::read::compact).map_err(blame)
        }))
    }
}
