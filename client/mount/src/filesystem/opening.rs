//! Opening files.
//!
//! The kernel opens a path with several requests, and another client can remove, replace or create the file in between. After `ESTALE`
//! the kernel starts again, but only once, so the second attempt must not fail in that way.
//!
//! * If the file is removed after its lookup, the call gets it anyway, as if it had been a moment earlier. Writes to that file would
//!   fail, so an open for writing uses the second attempt first.
//! * If the name is taken between the lookup and the creation, the mount opens that *rival* itself. Only the kernel can follow a
//!   symlink, open a FIFO or check all permissions. For those, the second attempt's lookup finds the rival even if it has gone again.

use std::time::Instant;

use gabion_client::{Metadata, Right};
use gabion_protocol::permissions::{AskedMode, READ, STICKY};
use nix::fcntl::OFlag;

use super::names::new_file;
use super::removal::ATTEMPTS;
use super::tables::Filesystem;
use crate::file::{Edit, EditOptions, Handle};
use crate::kernel::callers::{Caller, CallerId, Rival};
use crate::posix::attributes::Stat;
use crate::posix::errors::{Errno, Result, by_inode};
use crate::posix::nodes::Node;

/// A request to open a file, and to create it if it is missing.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Creation<'a> {
    pub(crate) directory: Node,
    pub(crate) name: &'a str,
    pub(crate) mode: AskedMode,
    pub(crate) flags: OFlag,
    pub(crate) caller: Caller,
    /// The caller's user and group.
    pub(crate) owner: (u32, u32),
    /// Whether a truncation clears setuid and setgid.
    pub(crate) drops_privileges: bool,
}

impl Filesystem {
    /// Opens a file. Afterwards the kernel has nothing older of it than what the masters have at the call.
    pub(crate) async fn open(
        &self,
        node: Node,
        flags: OFlag,
        caller: Caller,
        drops_privileges: bool,
    ) -> Result<Handle> {
        let id = self.caller_id(caller, node);
        let is_repeated = self.calls.lock().end_open(&id, Instant::now());
        let handle = self.handle(node, flags, caller).await;
        // A file that was replaced in a versioned directory is an old version now, which is read-only.
        let may_be_replaced = handle
            .as_ref()
            .map_or_else(|errno| *errno == Errno::EROFS, would_lose_writes);
        if may_be_replaced && !is_repeated {
            return Err(self.calls.lock().repeat_open(&id, None, Instant::now()));
        }
        self.prepare(handle?, flags, drops_privileges, caller).await
    }

    /// Brings the kernel's pages of a file that has just been opened up to date, and applies `O_TRUNC`.
    async fn prepare(
        &self,
        mut handle: Handle,
        flags: OFlag,
        drops_privileges: bool,
        caller: Caller,
    ) -> Result<Handle> {
        if handle.file.is_length_uncertain() {
            // A failure is reported to the writers.
            let _ = handle.file.flush().await;
            self.stat(handle.file.node).await?;
        }
        handle.file.drop_stale_pages().await;
        if flags.contains(OFlag::O_TRUNC) {
            match self.truncate_at_open(&handle, drops_privileges, caller).await {
                // Another client has removed the file. The writes through this handle report that.
                Err(Errno::ESTALE) => handle.miss_truncation(),
                truncated => truncated?,
            }
        }
        Ok(handle)
    }

    /// Does what `O_TRUNC` asks for. The truncation is never buffered, because it would erase what other machines write meanwhile.
    async fn truncate_at_open(&self, handle: &Handle, drops_privileges: bool, caller: Caller) -> Result<()> {
        // Other clients wait for the write-back queue, so their writes cannot overtake it.
        let may_be_queued = self
            .context
            .write_back_says(|write_back| write_back.is_new(handle.file.place.base));
        let options = EditOptions {
            drops_privileges,
            is_durable: !may_be_queued,
            ..EditOptions::default()
        };
        self.edit(handle, Edit::Truncate(0), options, caller).await?;
        handle.sync().await
    }

    /// Returns a handle of `node`, after at most one round trip. A lease may save that. Fails with
    /// `EACCES` if it is for writing and the key may not write, because a buffered write would be denied only at `close`.
    pub(super) async fn handle(&self, node: Node, flags: OFlag, caller: Caller) -> Result<Handle> {
        let (mut place, user) = (self.context.nodes.place(node)?, caller.user);
        let will_write = flags.intersects(OFlag::O_ACCMODE | OFlag::O_TRUNC);
        if will_write {
            place = place.writable()?;
        }
        let _not_removed = self.removal(node).read().await;
        // Held over the query, so that the last content of an open file remains available.
        let _open = self.files.get(node);
        let asked = Instant::now();
        let finding = async {
            if flags.intersects(OFlag::O_WRONLY | OFlag::O_TRUNC) || self.is_content_at_hand(node) {
                return Ok((None, self.context.stat(&place).await?));
            }
            let (reader, found) = self.context.open(&place).await?;
            Ok((Some(reader), found))
        };
        let checking = async {
            // Only a key that may write gets a delegation.
            if !will_write
                || self
                    .context
                    .write_back_says(|write_back| write_back.knows(place.base, &place.path))
            {
                return Ok(());
            }
            let client = &self.context.client;
            match client.check_right(place.base, &place.path, Right::Write).await {
                // The file may be kept open without a name. The other query tells whether it still exists.
                Err(error) if error.is_not_found() => Ok(()),
                checked => checked,
            }
        };
        let ((reader, found), ()) = match tokio::try_join!(finding, checking).map_err(by_inode) {
            Err(Errno::ESTALE) if !place.is_in_snapshot() => return self.open_removed(node, flags, user, asked).await,
            answers => answers?,
        };
        self.check_past(&found, READ, caller).await?;
        // No lookup precedes an `open` through a bind mount or `/proc`.
        let is_length_tracked = self.context.cache.shown_length(node) == Some(found.entry.length)
            || self.context.history.has_pages(node, found.generation)
            || self.files.get(node).is_some();
        let file = self.files.open(&self.context, node, &found, asked)?;
        if !is_length_tracked {
            file.doubt_kernel_length();
        }
        file.learn(found, asked, reader);
        Ok(Handle::new(file, flags, user))
    }

    /// Returns whether `node` can probably be read without locating its chunks. If not, the first read locates them.
    fn is_content_at_hand(&self, node: Node) -> bool {
        let context = &self.context;
        let is_unchanged = |file: Metadata| {
            let is_open = || {
                self.files
                    .get(node)
                    .is_some_and(|open| open.generation() == file.generation)
            };
            file.entry.length == 0 || context.history.has_pages(node, file.generation) || is_open()
        };
        // With queued changes, a reader would have to wait for the queue.
        context.write_back_says(|write_back| write_back.is_pending(node.ino()))
            || context.files_ahead.fetch_of(node.ino()).is_some()
            || context.recent_content.contains(node)
            || context.leases.known(node.ino()).is_some_and(is_unchanged)
    }

    /// Opens a file that this mount has just made, without a query.
    pub(crate) fn open_new(&self, made: &Stat, flags: OFlag, user: u32) -> Result<Handle> {
        self.context.history.keep_pages(made.node, made.metadata.generation);
        let file = self
            .files
            .open(&self.context, made.node, &made.metadata, Instant::now())?;
        Ok(Handle::new(file, flags, user))
    }

    /// Opens a file that the masters have not found at `asked`, with its last content. Writes to it fail. Fails with `ESTALE` unless
    /// the file is open already, or has just been looked up.
    async fn open_removed(&self, node: Node, flags: OFlag, user: u32, asked: Instant) -> Result<Handle> {
        let file = match self.files.get(node) {
            Some(file) => file,
            None => {
                let last = self.context.cache.after_removal(node).ok_or(Errno::ESTALE)?;
                self.files.open(&self.context, node, &last, asked)?
            }
        };
        file.keep_readable();
        file.outlive_removal(asked).await?;
        Ok(Handle::new(file, flags, user))
    }

    /// Creates and opens a file that the kernel has not found. Without `O_EXCL`, this opens a rival instead.
    pub(crate) async fn create(&self, call: Creation<'_>) -> Result<(Stat, Handle)> {
        let (id, user) = (call.caller.id(call.directory, call.name), call.caller.user);
        let is_repeated = self.calls.lock().end_open(&id, Instant::now());
        for _ in 0..ATTEMPTS {
            let new = new_file(call.mode);
            match self.make(call.directory, call.name, new, call.owner, user).await {
                Ok((made, without_quota_at)) => {
                    let handle = self.open_new(&made, call.flags, user)?;
                    if let Some(asked) = without_quota_at {
                        self.context.space.found_no_quota(&handle.quota, asked).await;
                    }
                    return Ok((made, handle));
                }
                Err(Errno::EEXIST) if !call.flags.contains(OFlag::O_EXCL) => {}
                Err(errno) => return Err(errno),
            }
            if let Some(opened) = Box::pin(self.open_rival(call, is_repeated)).await? {
                return Ok(opened);
            }
        }
        Err(Errno::EBUSY)
    }

    /// Opens the rival of `call`. Returns `None` if the caller should try to create the file again.
    ///
    /// The kernel takes the result for a new file, and checks no permissions. In any doubt this therefore asks for the kernel's
    /// second attempt, unless this `is_repeated` already.
    async fn open_rival(&self, call: Creation<'_>, is_repeated: bool) -> Result<Option<(Stat, Handle)>> {
        let Creation { directory, flags, .. } = call;
        let (place, asked) = (self.child(directory, call.name)?, Instant::now());
        let found = match self.find(&place).await {
            Err(Errno::ENOENT) => return Ok(None),
            found => found?,
        };
        if found.entry.is_directory() {
            return Err(Errno::EISDIR);
        }
        self.context.owners.learn(std::slice::from_ref(&found)).await;
        let owners = self.context.owners.of(&found);
        let is_regular = found.entry.is_file() && found.posix.is_none_or(|posix| posix.special.is_none());
        // `fs.protected_regular` may forbid another user's file in a sticky directory.
        let is_plain = |above: Stat| above.metadata.entry.mode & STICKY == 0;
        let may_open = is_regular
            && surely_permits(found.entry.mode, owners, call.owner, flags)
            && (owners.0 == call.owner.0 || self.stat(directory).await.is_ok_and(is_plain));
        if !may_open {
            if is_repeated {
                return Ok(None);
            }
            let rival = Rival {
                directory,
                found,
                asked,
            };
            return Err(self.calls.lock().repeat_open(
                &call.caller.id(call.directory, call.name),
                Some(rival),
                Instant::now(),
            ));
        }
        let found = self.found(directory, &place, found, asked).await;
        self.context.cache.looked_up(directory, call.name, &found);
        let handle = self.handle(found.node, flags, call.caller).await?;
        if would_lose_writes(&handle) {
            return Ok(None);
        }
        let handle = self.prepare(handle, flags, call.drops_privileges, call.caller).await?;
        Ok(Some((handle.file.stat().uncached(), handle)))
    }

    /// Returns the result of a lookup by `caller`. If the name is missing, but has just had a rival, this returns the rival.
    pub(super) async fn or_rival(
        &self,
        caller: &CallerId,
        (directory, name): (Node, &str),
        result: Result<Stat>,
    ) -> Result<Stat> {
        let Some(rival) = self.calls.lock().take_rival(caller, directory, name) else {
            return result;
        };
        let found = match result {
            Err(Errno::ENOENT) => {
                let place = self.child(directory, name)?;
                self.found(directory, &place, rival.found, rival.asked).await
            }
            found => found?,
        };
        self.context.cache.looked_up(directory, name, &found);
        if found.special.is_some() || found.metadata.entry.is_directory() {
            // The kernel finishes the call without another request.
            self.calls.lock().end_open(caller, Instant::now());
        }
        Ok(found)
    }
}

/// Returns whether `handle` is for writing, although another client has removed its file.
fn would_lose_writes(handle: &Handle) -> bool {
    handle.may_write && handle.file.location().0.is_none() && !handle.file.is_kept()
}

/// Returns whether `user` may open a file with `flags`, whatever further groups and capabilities the user has.
fn surely_permits(mode: u32, (owner, owning_group): (u32, u32), (user, group): (u32, u32), flags: OFlag) -> bool {
    let reads = flags & OFlag::O_ACCMODE != OFlag::O_WRONLY;
    let writes = flags.intersects(OFlag::O_ACCMODE | OFlag::O_TRUNC);
    let granted = match (user == owner, group == owning_group) {
        (true, _) => mode >> 6,
        (false, true) => mode >> 3,
        (false, false) => (mode >> 3) & mode,
    };
    (!reads || granted & 0o4 != 0) && (!writes || granted & 0o2 != 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_bits_that_certainly_apply_permit_an_open() {
        for (mode, ids, flags, expected) in [
            (0o600, (1, 9), OFlag::O_RDWR, true),
            (0o466, (1, 2), OFlag::O_WRONLY, false),
            (0o400, (1, 9), OFlag::O_RDONLY | OFlag::O_TRUNC, false),
            (0o620, (9, 2), OFlag::O_WRONLY, true),
            (0o620, (9, 2), OFlag::O_RDWR, false),
            (0o644, (9, 9), OFlag::O_RDONLY, true),
            (0o604, (9, 9), OFlag::O_RDONLY, false),
            (0o640, (0, 0), OFlag::O_RDONLY, false),
        ] {
            assert_eq!(
                surely_permits(mode, (1, 2), ids, flags),
                expected,
                "{mode:o} {ids:?} {flags:?}"
            );
        }
    }
}
