//! Copies the disks of a host that has crashed, so that its next process shares no file with the previous one.
//!
//! A power cut may remove a file whose directory was not synced, cut an unsynced append anywhere, and undo any page of an unsynced
//! overwrite. Renames, removals and new directories count as durable immediately.

use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::Path;
use std::{fs, io};

use rustix::fs::{SeekFrom, seek};

use super::Faults;
use super::state::{Disk, Disks, File, with_disks};

/// Copies the directory `from` to `to`, and moves its disks there together with their faults. With `loses_unsynced`, the copy is what
/// a power cut might leave.
pub fn move_to_copy(from: &Path, to: &Path, loses_unsynced: bool) {
    let power_cut = loses_unsynced.then(|| fastrand::Rng::with_seed(crate::random(0..u64::MAX)));
    with_disks(|disks| {
        let mut successors = Vec::new();
        for disk in &mut disks.mounted {
            if let Ok(below) = disk.dir.strip_prefix(from) {
                successors.push(Disk {
                    faults: disk.faults,
                    foreign_bytes: disk.foreign_bytes,
                    ..Disk::new(to.join(below), disk.capacity)
                });
                disk.set_faults(Faults::default());
            }
        }
        disks.mounted.extend(successors);
        let copied = Copier { disks, power_cut }.copy_directory(from, to);
        copied.expect("the simulation's directory has enough space");
    });
}

struct Copier<'a> {
    disks: &'a mut Disks,
    /// Decides what is lost, if the power was cut.
    power_cut: Option<fastrand::Rng>,
}

impl Copier<'_> {
    fn copy_directory(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        fs::create_dir_all(to)?;
        let mut entries = fs::read_dir(from)?.collect::<io::Result<Vec<_>>>()?;
        entries.sort_by_cached_key(fs::DirEntry::file_name);
        for entry in entries {
            if entry.file_type()?.is_dir() {
                self.copy_directory(&entry.path(), &to.join(entry.file_name()))?;
            } else {
                self.copy_file(&entry, to)?;
            }
        }
        Ok(())
    }

    fn copy_file(&mut self, entry: &fs::DirEntry, directory: &Path) -> io::Result<()> {
        let (from, to) = (entry.path(), directory.join(entry.file_name()));
        let content = copy_with_holes(&from, &to)?;
        let Some((old, new)) = self.disks.containing(&from).zip(self.disks.containing(&to)) else {
            return Ok(());
        };
        let (old, old_inode) = (&self.disks.mounted[old], entry.metadata()?.ino());
        let Some(mut file) = old.files.get(&old_inode).cloned() else {
            return Ok(());
        };
        let is_name_synced = !old.unsynced_names.values().any(|names| names.contains(&old_inode));
        let (new, inode) = (&mut self.disks.mounted[new], content.metadata()?.ino());
        if let Some(random) = &mut self.power_cut {
            if !is_name_synced && random.bool() {
                return fs::remove_file(to);
            }
            lose_unsynced_data(&mut file, &content, &mut random.fork())?;
        } else if !is_name_synced {
            new.unsynced_names
                .entry(directory.metadata()?.ino())
                .or_default()
                .insert(inode);
        }
        new.files.insert(inode, file);
        Ok(())
    }
}

fn lose_unsynced_data(file: &mut File, content: &fs::File, random: &mut fastrand::Rng) -> io::Result<()> {
    let lost_percent = [0, 30, 100, 100][random.usize(..4)];
    file.undo_overwrites(content, || random.u8(..100) < lost_percent)?;
    if file.length > file.synced_length {
        let torn_length = random.u64(file.synced_length..=file.length);
        file.resize([file.synced_length, torn_length, file.length][random.usize(..3)]);
        content.set_len(file.length)?;
    }
    file.record_sync();
    file.is_cached = false;
    Ok(())
}

fn copy_with_holes(from: &Path, to: &Path) -> io::Result<fs::File> {
    let (source, target) = (fs::File::open(from)?, fs::File::create(to)?);
    let metadata = source.metadata()?;
    target.set_permissions(metadata.permissions())?;
    target.set_len(metadata.len())?;
    let mut end = 0;
    while let Ok(start) = seek(&source, SeekFrom::Data(end)) {
        end = seek(&source, SeekFrom::Hole(start))?;
        let mut bytes = vec![0; (end - start) as usize];
        source.read_exact_at(&mut bytes, start)?;
        target.write_all_at(&bytes, start)?;
    }
    Ok(target)
}
