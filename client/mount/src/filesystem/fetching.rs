//! Fetches the small files that [`crate::cache::files_ahead`] expects a program to read next.

use std::sync::Arc;

use gabion_client::{Entry, EntryKind, FsPath, Ino, MetadataPage};
use gabion_protocol::limits::SMALL_CHUNK_BYTES;

use super::tables::Filesystem;
use crate::context::Context;
use crate::file::OpenFile;
use crate::posix::nodes::Place;

/// Returns whether [`crate::cache::recent_content`] would keep the content of `entry`.
fn is_small_file(entry: &Entry) -> bool {
    entry.kind == EntryKind::File && (1..=SMALL_CHUNK_BYTES).contains(&entry.length) && entry.known_crc().is_some()
}

impl Filesystem {
    /// Records that a program has listed `page` of the directory at `place`.
    pub(super) fn expect_reads(&self, place: &Place, is_first_page: bool, page: &MetadataPage) {
        if !place.is_in_snapshot() {
            let entries = page.entries.iter().map(|found| &found.entry);
            let files = entries.filter(|entry| is_small_file(entry)).map(|entry| entry.ino);
            self.context.files_ahead.listed(place.base, is_first_page, files);
        }
    }

    /// Records that a program begins to read `file`, and fetches the files that will probably follow. Waits if `file` itself is
    /// being fetched.
    pub(super) async fn fetch_following(&self, file: &OpenFile) {
        let found = file.stat().metadata;
        if let Some(directory) = found
            .parent
            .filter(|_| is_small_file(&found.entry) && !file.is_in_snapshot())
        {
            for next in self.context.files_ahead.read(directory, found.entry.ino) {
                let context = Arc::clone(&self.context);
                tokio::spawn(async move {
                    fetch(&context, next).await;
                    context.files_ahead.fetched(next);
                });
            }
            if let Some(ended) = self.context.files_ahead.fetch_of(found.entry.ino) {
                ended.cancelled().await;
            }
        }
    }
}

/// If this fails, the program's own read reports why.
async fn fetch(context: &Context, file: Ino) -> Option<()> {
    let node = context.nodes.live(file);
    if context.recent_content.contains(node) {
        return None;
    }
    let _memory = context.read_memory.try_acquire_many(SMALL_CHUNK_BYTES as u32).ok()?;
    let (reader, found) = context.open(&Place::new(file, FsPath::root())).await.ok()?;
    if is_small_file(&found.entry) {
        let content = reader.read_at(0, found.entry.length).await.ok()?;
        // The copy frees the larger buffer in which the bytes have arrived.
        context.recent_content.keep(node, &found, content.to_vec().into());
        context.recent_content.keep_on_disk(node, &found, reader.as_cached());
    }
    Some(())
}
