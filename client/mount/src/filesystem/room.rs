//! The free space that `statfs` reports, and that `fallocate` checks.

use std::ops::Range;

use gabion_client::{Defaults, FsPath, QuotaReport};

use super::tables::Filesystem;
use crate::file::OpenFile;
use crate::posix::attributes::Stat;
use crate::posix::errors::{Errno, Result, by_inode};
use crate::posix::nodes::{Node, ROOT};

/// The number of further files that is shown where no quota limits it.
const FILES_FREE: u64 = 1 << 31;

/// How much there is of something, and how much of that is free.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Room {
    pub(crate) total: u64,
    pub(crate) free: u64,
}

impl Room {
    fn limit(&mut self, total: Option<u64>, free: Option<u64>) {
        self.total = self.total.min(total.unwrap_or(u64::MAX));
        self.free = self.free.min(free.unwrap_or(u64::MAX));
    }
}

impl Filesystem {
    /// Returns the room for bytes and for files at `node`. It is that of the cluster with its usual number of replicas, unless the
    /// quotas there allow less.
    pub(crate) async fn room(&self, node: Node) -> Result<(Room, Room)> {
        let client = &self.context.client;
        let capacity = async { client.capacity(client.defaults().await?).await };
        let at_node = async { if node == ROOT { None } else { self.quotas(node).await } };
        let (capacity, at_top, at_node) = tokio::join!(capacity, self.quotas(ROOT), at_node);
        let capacity = capacity.map_err(by_inode)?;
        let mut bytes = Room {
            total: capacity.bytes_total,
            free: capacity.bytes_free,
        };
        let mut files = Room {
            total: at_top.as_ref().map_or(0, |top| top.own.entries) + FILES_FREE,
            free: FILES_FREE,
        };
        for quota in at_node
            .or(at_top)
            .iter()
            .flat_map(|report| report.above.iter().chain([&report.own]))
        {
            bytes.limit(quota.limits.bytes, quota.bytes_left());
            files.limit(quota.limits.entries, quota.entries_left());
        }
        Ok((bytes, files))
    }

    /// Fails with `EDQUOT` or `ENOSPC` if there is no room to fill `range` of `file` at this moment.
    pub(crate) async fn check_room(&self, file: &OpenFile, range: &Range<u64>) -> Result<()> {
        match self.check_room_by(file.node, self.stat(file.node).await?, range).await {
            // Another machine may have filled the range.
            Err(Errno::EDQUOT | Errno::ENOSPC) => {
                self.check_room_by(file.node, self.stat_afresh(file).await?, range)
                    .await
            }
            checked => checked,
        }
    }

    async fn check_room_by(&self, node: Node, stat: Stat, range: &Range<u64>) -> Result<()> {
        let (client, entry) = (&self.context.client, &stat.metadata.entry);
        let growth = range.end.saturating_sub(entry.length);
        if growth > 0
            && let Some(report) = self.quotas(node).await
            && report.above.iter().chain([&report.own]).any(|quota| {
                quota
                    .limits
                    .bytes
                    .is_some_and(|limit| growth > limit.saturating_sub(quota.bytes))
            })
        {
            return Err(Errno::EDQUOT);
        }
        // The places of the holes are not known here, so all stored bytes count as if they were in the range.
        let stored = stat.allocated_bytes().min(entry.length.saturating_sub(range.start));
        let needed = (range.end - range.start).saturating_sub(stored);
        if needed == 0 {
            return Ok(());
        }
        let layout = Defaults {
            replicas: entry.replicas,
            chunk_bytes: entry.chunk_bytes,
        };
        let lacking = needed.saturating_sub(client.capacity(layout).await.map_err(by_inode)?.bytes_free);
        // The trash gives way to writes.
        match lacking > 0 && lacking > client.trash_summary().await.map_or(0, |trash| trash.totals.bytes) {
            true => Err(Errno::ENOSPC),
            false => Ok(()),
        }
    }

    /// Returns the quotas that apply to `node`. None apply in a snapshot, or to something that was removed.
    async fn quotas(&self, node: Node) -> Option<QuotaReport> {
        self.context
            .nodes
            .place(node)
            .ok()
            .filter(|place| !place.is_in_snapshot())?;
        let found = self.stat(node).await.ok()?.metadata;
        let directory = if found.entry.is_directory() {
            found.entry.ino
        } else {
            found.parent?
        };
        let stored = self
            .context
            .write_back
            .as_ref()
            .map_or(directory, |write_back| write_back.anchor(directory));
        self.context.client.at(stored).quota(&FsPath::root()).await.ok()
    }
}
