//! Writes the pieces of a download into its local file.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread::JoinHandle;

use rustix::fs::fstatfs;
use tokio::sync::mpsc;

use super::options::DownloadOptions;
use super::place::is_taken;
use super::stream::FilePart;

/// Bytes of one write. The kernel may take memory for all of a write and clear it before it copies anything, and this much stays in
/// the processor's cache meanwhile.
const WRITE_BYTES: usize = 256 << 10;
/// Bytes after which the next sync begins: enough to keep a disk busy, and soon done when the last ones have come.
const WRITE_OUT_BYTES: u64 = 16 << 20;

/// File systems that report a failed write at once, by their numbers in Linux's `magic.h`: ext2 to ext4, xfs, btrfs,
/// tmpfs, zfs, f2fs, overlayfs, bcachefs.
const SAY_AT_ONCE: [u32; 8] = [
    0xef53,
    0x5846_5342,
    0x9123_683e,
    0x0102_1994,
    0x2fc1_2fc1,
    0xf2f5_2010,
    0x794c_7630,
    0xca45_1a4e,
];

/// When the bytes of a file go from the kernel's memory to the disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum WriteOut {
    /// When the kernel decides to write them.
    Later,
    /// While the rest arrives. They have to be on the disk before the file gets its name, and to write all of them at
    /// the end would take as long again as the download.
    Meanwhile,
}

impl WriteOut {
    /// Returns when the bytes of a download to `target` have to go to the disk.
    pub(super) fn for_target(target: &Path, options: DownloadOptions) -> Self {
        match options.sync || options.replace && is_taken(target) {
            true => Self::Meanwhile,
            false => Self::Later,
        }
    }
}

/// Writes pieces at their offsets until the channel closes. Holes stay holes beyond the length that the file had
/// before.
///
/// # Errors
/// The error of the system if a piece cannot be written or synced.
pub(super) fn write_pieces(file: &File, mut queue: mpsc::Receiver<FilePart>, write_out: WriteOut) -> io::Result<()> {
    let mut behind = match write_out {
        WriteOut::Later => None,
        WriteOut::Meanwhile => Some(WriteBehind::begin(file.try_clone()?)?),
    };
    let length_before = file.metadata()?.len();
    let mut end = 0;
    while let Some(FilePart { offset, bytes, is_hole }) = queue.blocking_recv() {
        end = end.max(offset + bytes.len() as u64);
        if is_hole && offset >= length_before {
            continue;
        }
        for (number, slice) in bytes.chunks(WRITE_BYTES).enumerate() {
            file.write_all_at(slice, offset + (number * WRITE_BYTES) as u64)?;
        }
        if let Some(behind) = &mut behind {
            behind.add(bytes.len() as u64);
        }
    }
    let found = file.metadata()?;
    if found.is_file() && found.len() < end {
        file.set_len(end)?;
    }
    behind.map_or(Ok(()), WriteBehind::end)?;
    confirm(file)
}

/// A thread that syncs a file while another thread writes it.
struct WriteBehind {
    wake: SyncSender<()>,
    thread: JoinHandle<io::Result<()>>,
    /// Bytes written since the last sync began.
    waiting: u64,
}

impl WriteBehind {
    fn begin(file: File) -> io::Result<Self> {
        // The channel has no buffer: a thread that is syncing will find what was written meanwhile.
        let (wake, woken) = sync_channel(0);
        let thread = std::thread::Builder::new()
            .name("write-out".to_owned())
            .spawn(move || {
                while woken.recv().is_ok() {
                    file.sync_data()?;
                }
                Ok(())
            })?;
        Ok(Self {
            wake,
            thread,
            waiting: 0,
        })
    }

    fn add(&mut self, bytes: u64) {
        self.waiting += bytes;
        if self.waiting >= WRITE_OUT_BYTES && self.wake.try_send(()).is_ok() {
            self.waiting = 0;
        }
    }

    /// Waits for the last sync. The kernel reports a failure only once: a later sync of the file would not return this
    /// one.
    fn end(self) -> io::Result<()> {
        drop(self.wake);
        self.thread
            .join()
            .unwrap_or_else(|_| Err(io::ErrorKind::Interrupted.into()))
    }
}

/// Makes the file system say whether it has taken the bytes. NFS and similar ones report a failed write only when the
/// file is synced or closed, and errors of closing are not returned to the program.
pub(super) fn confirm(file: &File) -> io::Result<()> {
    if says_at_once(file) { Ok(()) } else { file.sync_data() }
}

/// Whether a file is on a local file system that refuses a write for which it has no space.
fn says_at_once(file: &File) -> bool {
    fstatfs(file).is_ok_and(|found| SAY_AT_ONCE.contains(&(found.f_type as u32)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_file_systems_known_to_tell_at_once_are_believed() {
        let says = |path| says_at_once(&File::open(path).unwrap());
        assert!(says("/dev/shm"), "tmpfs");
        assert!(!says("/proc"), "one that is not known");
    }

    #[tokio::test]
    async fn all_pieces_are_written_and_failures_told_whenever_they_go_to_the_disk() {
        for write_out in [WriteOut::Later, WriteOut::Meanwhile] {
            let write = |file: File| {
                let (pieces, queue) = mpsc::channel(1);
                let writer = tokio::task::spawn_blocking(move || write_pieces(&file, queue, write_out));
                (pieces, writer)
            };
            let file = tempfile::tempfile().unwrap();
            let (pieces, writer) = write(file.try_clone().unwrap());
            let piece = FilePart {
                offset: 0,
                bytes: vec![7; 1 << 20].into(),
                is_hole: false,
            };
            let count = 2 * WRITE_OUT_BYTES / piece.bytes.len() as u64 + 1;
            for number in 0..count {
                let piece = FilePart {
                    offset: number * piece.bytes.len() as u64,
                    is_hole: number == count - 1,
                    ..piece.clone()
                };
                pieces.send(piece).await.unwrap();
            }
            drop(pieces);
            writer.await.unwrap().unwrap();
            assert_eq!(file.metadata().unwrap().len(), count * piece.bytes.len() as u64);
            let mut last = [7; 1];
            file.read_exact_at(&mut last, file.metadata().unwrap().len() - 1)
                .unwrap();
            assert_eq!(last, [0], "a hole is not written");
            let (pieces, writer) = write(File::options().write(true).open("/dev/full").unwrap());
            pieces.send(piece).await.unwrap();
            let error = writer.await.unwrap().unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::StorageFull, "{write_out:?}");
        }
    }
}
