//! Makes calls through a mount, as a shell and the usual commands do.

use std::path::Path;

use gabion_client::DiskCacheConfig;
use rustix::fs::{OFlags, RenameFlags};
use rustix::io::{Errno, Result};

use crate::known::Facts;
use crate::mount::{File, Mount, Process};
use crate::run::ROOT;
use crate::tree::model::call::{Action, Call, DIRECTORY_MODE, FILE_MODE};
use crate::tree::model::exceptions;
use crate::tree::model::image::{Image, SUPERUSER, is_listing};
use crate::tree::site::WAIT;

/// The fact that a program was told of no error, because it ignores the result of `close`.
pub(crate) const ONLY_CLOSE_FAILED: &str = "only close failed";

/// Returns whether a fault can cause this error.
pub(crate) fn is_outage(errno: Errno) -> bool {
    matches!(
        errno,
        Errno::IO | Errno::NOSPC | Errno::NOTCONN | Errno::NOMEM | Errno::NOLCK
    )
}

#[derive(Clone)]
pub(crate) struct Mounted {
    pub(crate) mount: Mount,
    /// The tree's path in the mount.
    pub(crate) top: &'static str,
    pub(crate) has_write_back: bool,
}

impl Mounted {
    pub(super) async fn start(name: &str, directory: &str, top: &'static str, has_write_back: bool) -> Self {
        // Only one mount has a disk cache, so that the other one still reads from the chunkservers. It outlasts the mount's crashes.
        let cache =
            (!top.is_empty()).then(|| DiskCacheConfig::new(Path::new(ROOT).join(format!("{name}-cache")), 1 << 30));
        let mount = Mount::start(name, directory, move |options| {
            options.config.disk_cache.clone_from(&cache);
            options.write_back = has_write_back;
            options.config.wait = WAIT;
        });
        Self {
            mount: mount.await,
            top,
            has_write_back,
        }
    }

    pub(crate) fn path(&self, entry: &str) -> String {
        format!("{}{entry}", self.top).trim_start_matches('/').to_owned()
    }

    pub(crate) fn superuser(&self) -> Process {
        self.mount.process(SUPERUSER, SUPERUSER)
    }

    pub(crate) async fn open(&self, file: &str, flags: OFlags) -> Result<File> {
        self.mount.ready().await;
        self.superuser().open(&self.path(file), flags, FILE_MODE).await
    }

    pub(super) async fn call(&self, user: u32, call: &Call, image: &Image, facts: &mut Facts) -> Result<bool> {
        self.mount.ready().await;
        let (process, path) = (self.mount.process(user, user), &self.path(&call.path));
        match &call.action {
            Action::Read => return Ok(Some(&process.read_file(path).await?.into()) == image.content(&call.path)),
            Action::List => return Ok(is_listing(image, &call.path, process.readdir(path).await?)),
            action @ (Action::Rewrite(_) | Action::Append(_) | Action::Overwrite(..)) => {
                let file = process.open(path, flags(action), FILE_MODE).await?;
                match (write(&file, action).await, file.close().await) {
                    (Ok(()), Err(errno)) if !is_outage(errno) => {
                        facts.extend([ONLY_CLOSE_FAILED, exceptions::name(errno)])
                    }
                    (written, closed) => written.and(closed)?,
                }
            }
            Action::Truncate(length) => process.truncate(path, *length as u64).await?,
            Action::MakeDirectory => process.mkdir(path, DIRECTORY_MODE).await?,
            Action::Remove => self.remove(&process, &call.path, image).await?,
            Action::Rename(to) => process.rename(path, &self.path(to), RenameFlags::empty()).await?,
            Action::Link(to) => process.link(path, &self.path(to)).await?,
            Action::SetMode(mode) => process.chmod(path, *mode).await?,
            Action::SetOwner(owner) => process.chown(path, Some(*owner), None).await?,
            Action::Upload(_) | Action::SetAcl(_) => unreachable!("a mount does not offer {call}"),
        }
        Ok(true)
    }

    async fn remove(&self, process: &Process, top: &str, image: &Image) -> Result<()> {
        for (path, node) in image.within(top).rev() {
            match node.content {
                Some(_) => process.unlink(&self.path(path)).await?,
                None => process.rmdir(&self.path(path)).await?,
            }
        }
        Ok(())
    }
}

/// Returns the flags with which a program opens a file for `action`.
pub(crate) fn flags(action: &Action) -> OFlags {
    match action {
        Action::Rewrite(_) => OFlags::WRONLY | OFlags::CREATE | OFlags::TRUNC,
        Action::Append(_) => OFlags::WRONLY | OFlags::APPEND,
        _ => OFlags::RDWR,
    }
}

pub(crate) async fn write(file: &File, action: &Action) -> Result<()> {
    match action {
        Action::Rewrite(bytes) => file.write_at(0, bytes).await,
        Action::Append(bytes) => file.append(bytes).await,
        Action::Overwrite(offsets, bytes) => {
            for &offset in offsets {
                file.write_at(offset as u64, bytes).await?;
            }
            Ok(())
        }
        _ => unreachable!("the action is a write"),
    }
}
