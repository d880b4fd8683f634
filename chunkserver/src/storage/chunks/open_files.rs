//! The files of a disk that async code refers to.
//!
//! Closing a file can wait for the disk, as when it was deleted meanwhile and its blocks are freed. So the last
//! reference to each file is here, and only threads that wait for the disk anyway drop it.

use std::any::Any;
use std::sync::Arc;

use parking_lot::Mutex;

/// Open files, each with one reference more than its users have.
#[derive(Debug, Default)]
pub(in crate::storage) struct OpenFiles(Mutex<Vec<Arc<dyn Any + Send + Sync>>>);

impl OpenFiles {
    /// Adds a file that was just opened, and returns a reference that may be dropped on any thread. It blocks.
    pub(in crate::storage) fn add<F: Any + Send + Sync>(&self, file: F) -> Arc<F> {
        self.close_unused();
        let file = Arc::new(file);
        self.0.lock().push(Arc::<F>::clone(&file));
        file
    }

    /// Closes the files that have no user left. It blocks: do not call it on a runtime thread.
    pub(in crate::storage) fn close_unused(&self) {
        let is_unused = |file: &mut Arc<_>| Arc::strong_count(file) == 1;
        let unused: Vec<_> = self.0.lock().extract_if(.., is_unused).collect();
        // Without the lock: others may open files meanwhile.
        drop(unused);
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use crate::storage::testing::{abandon, new, open, packet, write};
    use crate::storage::{Data, chunk_path};

    fn is_open(path: &Path) -> bool {
        let open = std::fs::read_dir("/proc/self/fd").unwrap().flatten();
        let mut files = open.filter_map(|entry| std::fs::read_link(entry.path()).ok());
        // The name of a deleted file has a note at its end.
        files.any(|file| file.to_string_lossy().starts_with(&*path.to_string_lossy()))
    }

    #[tokio::test]
    async fn files_are_closed_by_threads_of_their_disk() {
        let dir = tempfile::tempdir().unwrap();
        let store = open(&[dir.path()]);
        let disk = &store.disks()[0];
        let (sealed, left) = (new(1, 1), new(2, 2));
        let paths = [&sealed, &left].map(|new| chunk_path(dir.path(), new.chunk));

        write(&store, sealed.clone(), &packet(1, 1_300_000)).await;
        assert!(!is_open(&paths[0]), "the thread that synced it has closed it");

        abandon(&store, left).await;
        assert!(is_open(&paths[1]), "closed where its writer went away");
        disk.maintain_free_space().unwrap();
        assert!(!is_open(&paths[1]));

        let blocks = store.read(sealed.chunk, sealed.replica, 0, 300_000).await.unwrap();
        assert!(matches!(blocks.data, Data::File { .. }));
        store.drop_replicas(&[(sealed.chunk, sealed.replica)]).await;
        // The file was moved there before it was unlinked.
        let removed = dir.path().join("data").join(sealed.chunk.to_string());
        assert!(!paths[0].exists() && !removed.exists());
        assert!(is_open(&removed), "it is being sent");
        drop(blocks);
        assert!(is_open(&removed), "closed where it was sent");
        disk.maintain_free_space().unwrap();
        assert!(!is_open(&removed));
    }
}
