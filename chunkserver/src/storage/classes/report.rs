//! What the leader learns about this server's classes: their space, and the large replicas on SSDs.

use std::collections::BTreeSet;

use gabion_protocol::limits::{CHUNK_BYTES_MAX, SMALL_CHUNK_BYTES};
use gabion_protocol::messages::master::{ClassSpace, SpaceByClass, SsdPage};
use gabion_protocol::{ChunkId, StorageClass};

use crate::storage::error::DiskError;
use crate::storage::index::Index;
use crate::storage::index::record::State;
use crate::storage::store::Store;

impl Store {
    /// Returns the space of the healthy disks in each class, or `None` if the class of no disk is known.
    pub(crate) fn space_by_class(&self) -> Option<SpaceByClass> {
        self.disks().iter().find_map(|disk| disk.known_class)?;
        let (mut all, mut counted) = (SpaceByClass::default(), BTreeSet::new());
        for disk in self.serving().filter(|disk| !disk.is_failing() && !disk.is_draining()) {
            if disk
                .device
                .is_some_and(|device| !counted.insert((device, disk.class())))
            {
                continue;
            }
            let (space, garbage) = (disk.space.last(), disk.index().map_or(0, |index| index.garbage()));
            let sum = match disk.class() {
                StorageClass::Hdd => &mut all.hdd,
                StorageClass::Ssd => &mut all.ssd,
            };
            *sum += ClassSpace {
                bytes_total: space.total,
                bytes_free: disk.usable(space) + garbage.min(disk.usable(space)),
                // If a slow disk offered room, the leader would keep sending chunks, and they would fill the other class.
                bytes_room: match disk.speed.is_avoided() {
                    true => 0,
                    false => disk.room_for(CHUNK_BYTES_MAX),
                },
            };
        }
        Some(all)
    }

    /// Lists the large replicas on SSDs after the chunk `after`. It examines about `records_max` records in all.
    pub(crate) async fn list_ssds(&self, after: Option<ChunkId>, records_max: usize) -> Result<SsdPage, DiskError> {
        let ssds = Vec::from_iter(self.serving().filter(|disk| disk.class() == StorageClass::Ssd));
        let mut page = SsdPage {
            after,
            ..SsdPage::default()
        };
        for disk in &ssds {
            let share = records_max.div_ceil(ssds.len());
            let part = disk
                .read_index(&disk.scrubs, move |index| list(index, after, share))
                .await?;
            page.chunks.extend(part.chunks);
            page.last = page.last.into_iter().chain(part.last).min();
        }
        page.chunks.retain(|chunk| page.last.is_none_or(|last| *chunk <= last));
        page.chunks.sort_unstable();
        Ok(page)
    }
}

fn list(index: &Index, after: Option<ChunkId>, records_max: usize) -> Result<SsdPage, DiskError> {
    let (mut page, mut examined) = (SsdPage::default(), 0);
    index.records_after(after, |chunk, record| {
        if record.state == State::Sealed && record.length > SMALL_CHUNK_BYTES {
            page.chunks.push(chunk);
        }
        examined += 1;
        page.last = (examined == records_max).then_some(chunk);
        page.last.is_none()
    })?;
    Ok(page)
}
