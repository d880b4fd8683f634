//! Leaves the open files to a successor, and takes them over from a predecessor.

use futures_util::future::join_all;
use gabion_protocol::HolderId;

use super::tables::{Filesystem, Listing};
use crate::file::{Handle, OpenFile};
use crate::lifecycle::journal::format::{Parked, ParkedLocks, Record, Saved};
use crate::posix::errors::{Result, by_inode};
use crate::posix::nodes::Node;

impl Filesystem {
    /// Stores everything that is buffered or queued by now. A file whose writes fail reports that to its writers.
    pub(crate) async fn store_all(&self) -> Result<()> {
        join_all(self.files.all().iter().map(OpenFile::flush)).await;
        self.store_queue().await
    }

    /// Waits until the kernel has dropped the pages that it was told to drop, and leaves further stale pages to the successor.
    pub(crate) async fn stop_dropping_pages(&self) {
        for file in self.files.all() {
            file.stop_dropping_pages().await;
        }
    }

    /// Stores all writes, and completes the journal. No request may be running. `give_up` ends a long wait for the queue of
    /// `--write-back`.
    pub(crate) async fn park(&self, give_up: impl Future<Output = ()>) -> Result<()> {
        join_all(self.files.all().iter().map(OpenFile::flush)).await;
        if let Some(write_back) = &self.context.write_back {
            write_back.park(give_up).await.map_err(by_inode)?;
        }
        self.context.channel.close_leases().await;
        let handles = self.handles.all().into_iter();
        let parked = Parked {
            locks: self.context.locks.park().await,
            files: self.files.all().iter().map(|file| (file.node.0, file.park())).collect(),
            handles: handles.map(|(number, handle)| (number, handle.park())).collect(),
        };
        self.context.journal.record(|| Record::Parked(Box::new(parked)));
        Ok(())
    }

    /// Restores what a predecessor had open, without a query. Unless it was `parked`, its buffered writes and its locks count as
    /// lost, and this returns its holder.
    pub(crate) fn resume(&self, saved: Saved, parked: Option<Parked>) -> Result<Option<HolderId>> {
        let (context, has_crashed) = (&self.context, parked.is_none());
        let mut parked = parked.unwrap_or_else(|| Parked {
            locks: ParkedLocks {
                lost: saved.lockers,
                ..ParkedLocks::default()
            },
            ..Parked::default()
        });
        context.nodes.resume(saved.nodes, saved.issued_nodes);
        let mut handles = Vec::new();
        for (number, handle) in saved.handles.into_iter().rev() {
            let node = Node(handle.node);
            // If a crash has cut off an `open` or a release, the kernel may have forgotten the node since.
            if context.nodes.place(node).is_ok() {
                let (parked_file, mut parked_handle) = (parked.files.get(&node.0), parked.handles.remove(&number));
                if let Some((file, handle)) = parked_file.zip(parked_handle.as_mut()) {
                    // After a lost truncation, appends would follow the old content.
                    handle.has_overwritten |= file.lost_truncation > handle.losses_before;
                }
                let file = self.files.resume(context, node, &handle.file, parked_file.cloned())?;
                handles.push((number, Handle::resume(file, number, &handle, parked_handle)));
            }
        }
        self.handles.resume(handles, saved.last_handle);
        let listings = saved.listings.into_iter().map(|(number, saved)| {
            let listing = Listing {
                cursors: saved.cursors,
                is_partial: saved.is_partial,
                ..Listing::default()
            };
            (number, listing.into())
        });
        self.listings.resume(listings.collect(), saved.last_handle);
        context.locks.resume(parked.locks, |number| {
            let handle = self.handles.get(number).ok()?;
            Some((handle.user, handle.file.node.ino()))
        });
        for file in self.files.all() {
            if saved.kept.contains(&file.node.0) {
                file.resume_keeping();
            }
            if has_crashed {
                // The kernel's pages may show writes that were lost.
                tokio::spawn(async move { file.drop_stale_pages().await });
            }
        }
        Ok(saved.holder.filter(|_| has_crashed))
    }
}
