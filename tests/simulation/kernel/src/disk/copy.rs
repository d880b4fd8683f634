//! Copies the disks of a host that has crashed, so that its next process shares no file with the previous one.
//!
//! After a power cut, the copy lacks some of the unsynced data and names. After a mere crash it has them all, but they are still
//! not durable.

use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::Path;
use std::{fs, io};

use rustix::fs::{SeekFrom, seek};

use super::file::File;
use super::state::{Disk, Disks, with_disks};
use super::{Faults, names};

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
                    written_bytes: std::mem::take(&mut disk.written_bytes),
                    written_zeros: std::mem::take(&mut disk.written_zeros),
                    ..Disk::new(to.join(below), disk.capacity)
                });
                disk.set_faults(Faults::default());
            }
        }
        disks.mounted.extend(successors);
        let mut copier = Copier { disks, power_cut };
        let copied = copier
            .sync_some_names(from)
            .and_then(|()| copier.copy_directory(from, to));
        copied.expect("the simulation's directory has enough space");
    });
}

struct Copier<'a> {
    disks: &'a mut Disks,
    /// Decides what is lost, if the power was cut.
    power_cut: Option<fastrand::Rng>,
}

impl Copier<'_> {
    /// Decides which names survive a power cut. This precedes the copying, because a rename ties two directories together.
    fn sync_some_names(&mut self, path: &Path) -> io::Result<()> {
        let metadata = path.metadata()?;
        if let Some(random) = self.power_cut.as_mut().filter(|_| metadata.is_dir()) {
            self.disks.names.sync_some(metadata.ino(), random);
            for (entry, _) in names::list(path)?.into_values() {
                self.sync_some_names(&entry)?;
            }
        }
        Ok(())
    }

    fn copy_directory(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        fs::create_dir_all(to)?;
        let listing = if self.power_cut.is_some() {
            self.disks.names.list_durable(from)?
        } else {
            self.disks.names.transfer(from.metadata()?.ino(), to.metadata()?.ino());
            names::list(from)?
        };
        for (name, (source, last_known)) in listing {
            if source.is_dir() {
                self.copy_directory(&source, &to.join(name))?;
            } else {
                self.copy_file(&source, &to.join(name), last_known)?;
            }
        }
        Ok(())
    }

    fn copy_file(&mut self, from: &Path, to: &Path, last_known: Option<File>) -> io::Result<()> {
        let content = copy_with_holes(from, to)?;
        let file = self.disks.file(from.metadata()?.ino()).cloned().or(last_known);
        if let Some((mut file, disk)) = file.zip(self.disks.containing(to)) {
            let metadata = content.metadata()?;
            // A file can change after its removal.
            file.resize(metadata.len());
            if let Some(random) = &mut self.power_cut {
                file.lose_power(&content, &mut random.fork())?;
            }
            self.disks.mounted[disk].files.insert(metadata.ino(), file);
        }
        Ok(())
    }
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
