//! Finds out whether a mount answers and which paths depend on it, without getting stuck in it.

use std::path::{Component, Path, PathBuf};
use std::sync::mpsc;
use std::time::Duration;

use nix::errno::Errno;

use super::abort::abort_if_killed;
use super::{gabion_on_top, resolve};

/// The wait for an answer has many steps, so that a pause of this process cannot use it up.
const STEP: Duration = Duration::from_millis(100);
const STEPS: usize = 30;
/// The most symlinks that Linux follows in one path.
const SYMLINKS_MAX: usize = 40;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Condition {
    Served,
    /// It waits for a successor or for its cluster, or its process hangs.
    Silent,
    Dead,
}

/// Returns the condition of the mount at `mountpoint`.
pub(crate) fn condition(mountpoint: &Path) -> Condition {
    let (path, (sender, answers)) = (mountpoint.to_owned(), mpsc::sync_channel(1));
    // The kernel never answers `statfs` from its cache.
    std::thread::spawn(move || sender.send(nix::sys::statfs::statfs(&path).err()));
    match (0..STEPS).find_map(|_| answers.recv_timeout(STEP).ok()) {
        Some(Some(Errno::ENOTCONN | Errno::ECONNABORTED)) => Condition::Dead,
        Some(_) => Condition::Served,
        None => Condition::Silent,
    }
}

/// Does what [`condition`] does, but ends a mount that is silent because its process was killed.
pub(super) fn condition_after_cleanup(path: &Path) -> Condition {
    match condition(path) {
        Condition::Silent if gabion_on_top(path).is_some_and(|entry| abort_if_killed(&entry)) => Condition::Dead,
        other => other,
    }
}

/// Returns whether `path` passes through the Gabion mount at `mountpoint`, or through a bind mount of it. It sends that mount no request.
pub(crate) fn leads_into(path: &Path, mountpoint: &Path) -> bool {
    let mount = resolve(mountpoint).ok().and_then(|point| gabion_on_top(&point));
    let Some((mount, mut rest)) = mount.zip(std::path::absolute(path).ok()) else {
        return false;
    };
    let (mut walked, mut symlinks) = (PathBuf::new(), 0);
    while symlinks <= SYMLINKS_MAX {
        let mut components = rest.components();
        match components.next() {
            Some(Component::ParentDir) => _ = walked.pop(),
            Some(Component::CurDir) => {}
            Some(component) => walked.push(component),
            None => break,
        }
        rest = components.collect();
        if gabion_on_top(&walked).is_some_and(|entry| entry.device == mount.device) {
            return true;
        }
        if let Ok(target) = walked.read_link() {
            walked.pop();
            (rest, symlinks) = (target.join(rest), symlinks + 1);
        }
    }
    false
}
