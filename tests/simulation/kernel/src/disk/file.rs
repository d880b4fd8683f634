//! Which of a file's data is durable, and what a failed sync or a power cut does to the rest.

use std::ffi::c_int;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;

use super::names::path_of;

/// Space is allocated, and unsynced data is lost, in units of this size.
pub(super) const PAGE_BYTES: u64 = 4096;

#[derive(Clone)]
pub(super) struct File {
    pub(super) length: u64,
    /// A power cut leaves at least this length.
    synced_length: u64,
    /// The file contains only zeros from here on.
    written_length: u64,
    /// The unsynced writes that did not extend the file, oldest first.
    overwrites: Vec<Overwrite>,
    pub(super) is_cached: bool,
}

#[derive(Clone)]
struct Overwrite {
    call: u64,
    range: Range<u64>,
    /// The previous content of the range, without the zeros at its end.
    previous: Vec<u8>,
}

impl File {
    /// Returns a file whose `length` bytes are durable.
    pub(super) fn synced(length: u64) -> Self {
        Self {
            length,
            synced_length: length,
            written_length: length,
            overwrites: Vec::new(),
            is_cached: length == 0,
        }
    }

    pub(super) fn allocated_bytes(&self) -> u64 {
        self.length.next_multiple_of(PAGE_BYTES)
    }

    pub(super) fn resize(&mut self, length: u64) {
        self.length = length;
        self.synced_length = self.synced_length.min(length);
        self.written_length = self.written_length.min(length);
    }

    /// Records that `call` is about to write `range` through `fd`.
    pub(super) fn record_write(&mut self, call: u64, fd: c_int, range: Range<u64>) {
        if range.start < self.length {
            let mut previous = vec![0; range.end.min(self.written_length).saturating_sub(range.start) as usize];
            if !previous.is_empty() {
                let read = reopen(fd).and_then(|file| file.read_exact_at(&mut previous, range.start));
                read.expect("the file is as long as recorded");
            }
            let range = range.start..range.end.min(self.length);
            self.overwrites.push(Overwrite { call, range, previous });
        }
        self.length = self.length.max(range.end);
        self.written_length = self.written_length.max(range.end);
    }

    /// Records the success of the sync `call`, which began when the file had `length` bytes.
    pub(super) fn record_sync(&mut self, call: u64, length: u64) {
        self.synced_length = length.clamp(self.synced_length, self.length);
        self.overwrites.retain(|overwrite| overwrite.call > call);
    }

    /// Loses all unsynced data of the file behind `fd`. The file keeps its length, so appended bytes become zeros.
    pub(super) fn lose_dirty_pages(&mut self, fd: c_int) -> io::Result<()> {
        let content = reopen(fd)?;
        self.undo_overwrites(&content, || true)?;
        content.set_len(self.synced_length)?;
        content.set_len(self.length)
    }

    /// Undoes any pages of the unsynced overwrites in `content`, and cuts an unsynced append anywhere.
    pub(super) fn lose_power(&mut self, content: &std::fs::File, random: &mut fastrand::Rng) -> io::Result<()> {
        let lost_percent = [0, 30, 100, 100][random.usize(..4)];
        self.undo_overwrites(content, || random.u8(..100) < lost_percent)?;
        let torn_length = random.u64(self.synced_length..=self.length);
        self.resize([self.synced_length, torn_length, self.length][random.usize(..3)]);
        (self.synced_length, self.is_cached) = (self.length, false);
        content.set_len(self.length)
    }

    /// Undoes the unsynced overwrites in `content`, for each page for which `is_lost` returns true.
    fn undo_overwrites(&mut self, content: &std::fs::File, mut is_lost: impl FnMut() -> bool) -> io::Result<()> {
        while let Some(Overwrite { range, previous, .. }) = self.overwrites.pop() {
            let mut bytes = vec![0; (range.end - range.start) as usize];
            bytes[..previous.len()].copy_from_slice(&previous);
            bytes.truncate(self.length.saturating_sub(range.start) as usize);
            let (mut offset, mut rest) = (range.start, bytes.as_slice());
            while !rest.is_empty() {
                let (page, later) = rest.split_at(rest.len().min((PAGE_BYTES - offset % PAGE_BYTES) as usize));
                if is_lost() {
                    content.write_all_at(page, offset)?;
                }
                (offset, rest) = (offset + page.len() as u64, later);
            }
        }
        Ok(())
    }
}

/// Opens the file behind `fd` for reading and writing, whatever `fd` itself allows.
fn reopen(fd: c_int) -> io::Result<std::fs::File> {
    std::fs::File::options().read(true).write(true).open(path_of(fd))
}
