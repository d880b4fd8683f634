//! The C library's functions that change the names in a directory.

use std::ffi::{c_char, c_int};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use libc::{AT_FDCWD, AT_REMOVEDIR};
use rustix::fs::{FileType, Mode, OFlags, fstat};
use rustix::io::Errno;

use super::calls::as_path;
use super::names::{Former, NameChange, path_of};
use super::state::{Disks, with_disks};

override_libc! {
    fn mkdir(path: *const c_char, mode: libc::mode_t) -> c_int {
        change_names(&[(AT_FDCWD, as_path(path))], || mkdir::real(path, mode))
    }

    fn link(from: *const c_char, to: *const c_char) -> c_int {
        linkat(AT_FDCWD, from, AT_FDCWD, to, 0)
    }

    fn linkat(source: c_int, from: *const c_char, target: c_int, to: *const c_char, flags: c_int) -> c_int {
        change_names(&[(target, as_path(to))], || linkat::real(source, from, target, to, flags))
    }

    fn rename(from: *const c_char, to: *const c_char) -> c_int {
        change_names(&[(AT_FDCWD, as_path(from)), (AT_FDCWD, as_path(to))], || rename::real(from, to))
    }

    fn rmdir(path: *const c_char) -> c_int {
        unlinkat(AT_FDCWD, path, AT_REMOVEDIR)
    }

    fn unlink(path: *const c_char) -> c_int {
        unlinkat(AT_FDCWD, path, 0)
    }

    fn unlinkat(directory: c_int, path: *const c_char, flags: c_int) -> c_int {
        change_names(&[(directory, as_path(path))], || unlinkat::real(directory, path, flags))
    }
}

/// Makes the `call` that changes `names`, and records how to undo it. Each name is a path below a directory's descriptor.
pub(super) fn change_names(names: &[(c_int, &Path)], call: impl FnOnce() -> c_int) -> c_int {
    with_disks(|disks| {
        let number = disks.next_call();
        let prepared = names
            .iter()
            .filter_map(|&(directory, path)| prepare(disks, number, directory, path));
        let changes = Vec::from_iter(prepared);
        let result = call();
        for (change, is_on_disk) in changes.into_iter().filter(|_| result >= 0) {
            if let Some(former) = &change.former {
                forget_if_removed(disks, former);
            }
            disks.names.0.extend(is_on_disk.then_some(change));
        }
        result
    })
}

/// Describes a name that is about to change, and returns whether its directory is on a disk.
fn prepare(disks: &Disks, call: u64, directory: c_int, path: &Path) -> Option<(NameChange, bool)> {
    // Only the removal of a tree passes a descriptor. It also removes that directory, so its disk does not matter.
    let (base, is_on_disk) = match directory {
        AT_FDCWD => (PathBuf::from("."), disks.containing(path.parent()?).is_some()),
        _ => (path_of(directory), true),
    };
    let path = base.join(path);
    // Closing an ordinary descriptor would release the process's locks on the file.
    let handle = rustix::fs::open(&path, OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty());
    assert!(
        !matches!(handle, Err(Errno::MFILE)),
        "the simulation needs a higher limit for open files"
    );
    let change = NameChange {
        call,
        directory: path.parent()?.metadata().ok()?.ino(),
        name: path.file_name()?.to_owned(),
        former: handle.ok().map(|handle| Former {
            file: disks.file(fstat(&handle).expect("the handle is open").st_ino).cloned(),
            handle,
        }),
    };
    Some((change, is_on_disk))
}

/// Frees the space of a file that has lost its last name. A removed directory can return, but only empty.
fn forget_if_removed(disks: &mut Disks, former: &Former) {
    let stat = fstat(&former.handle).expect("the handle is open");
    match (stat.st_nlink, FileType::from_raw_mode(stat.st_mode)) {
        (0, FileType::Directory) => disks.names.sync(stat.st_ino, u64::MAX),
        (0, _) => disks
            .mounted
            .iter_mut()
            .for_each(|disk| drop(disk.files.remove(&stat.st_ino))),
        _ => {}
    }
}
