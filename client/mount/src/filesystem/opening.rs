//! Opening files.
//!
//! The kernel looks a file up and opens it with separate requests, and another client can remove or replace it in between. The call
//! then gets the file that it has looked up, as if it had been a moment earlier. Writes to that file would fail, so an open for writing
//! first uses the one further attempt that the kernel makes after `ESTALE`.

use std::time::{Duration, Instant};

use gabion_client::{AttributeFilter, Right};
use nix::fcntl::OFlag;

use super::content::EditOptions;
use super::lookup::Found;
use super::tables::Filesystem;
use super::walking::Answer;
use crate::attributes::{STICKY, Stat};
use crate::caller::Caller;
use crate::errors::{Errno, Result, by_inode};
use crate::file::{Edit, Handle};
use crate::nodes::Node;

impl Filesystem {
    /// Opens a file. Afterwards the kernel has nothing older of it than what the masters have at the call.
    pub(crate) async fn open(
        &self,
        node: Node,
        flags: OFlag,
        caller: Caller,
        drops_privileges: bool,
    ) -> Result<Handle> {
        let is_repeated = self.repeated_opens.take(caller.thread).is_some();
        let looked_up = self.last_answer_of_call(caller).await;
        let handle = self
            .handle(node, flags, caller.user.unwrap_or_default(), looked_up)
            .await?;
        if handle.may_write && !is_repeated && handle.file.location().0.is_none() && !handle.file.is_kept() {
            self.repeated_opens.keep(caller.thread, ());
            return Err(Errno::ESTALE);
        }
        if handle.file.is_length_uncertain() {
            // A failure is reported to the writers.
            let _ = handle.file.flush().await;
            self.stat(node).await?;
        }
        handle.file.drop_stale_pages().await;
        if flags.contains(OFlag::O_TRUNC) {
            match self.truncate_at_open(&handle, drops_privileges).await {
                // Another client has removed the file. The writes through this handle report that.
                Err(Errno::ESTALE) => {}
                truncated => truncated?,
            }
        }
        Ok(handle)
    }

    /// Does what `O_TRUNC` asks for. The truncation waits for the first flush, so that others see the old content or the new one.
    async fn truncate_at_open(&self, handle: &Handle, drops_privileges: bool) -> Result<()> {
        let options = EditOptions {
            drops_privileges,
            is_durable: !handle.may_write,
            writer: None,
        };
        self.edit(handle, Edit::Truncate(0), options).await
    }

    /// Returns a handle of `node`, after at most one round trip. What the same call has `looked_up` may save that. Fails with
    /// `EACCES` if it is for writing and the key may not write, because a buffered write would be denied only at `close`.
    pub(super) async fn handle(
        &self,
        node: Node,
        flags: OFlag,
        user: u32,
        looked_up: Option<Answer>,
    ) -> Result<Handle> {
        let mut place = self.context.nodes.place(node)?;
        let will_write = flags.intersects(OFlag::O_ACCMODE | OFlag::O_TRUNC);
        if will_write {
            place = place.writable()?;
        }
        let _not_removed = self.removal(node).read().await;
        // Held over the query, so that the last content of an open file remains available.
        let _open = self.files.get(node);
        let asked = Instant::now();
        let finding = async {
            // A reader would have to wait for the queue, and the mount probably still has the content.
            let is_queued = self
                .context
                .write_back_says(|write_back| write_back.is_pending(node.ino()));
            let is_at_hand = is_queued || self.context.recent_content.contains(node);
            if is_at_hand || flags.intersects(OFlag::O_WRONLY | OFlag::O_TRUNC) {
                if let Some((found, asked)) = looked_up.and_then(|answer| answer.about(&self.context, node)) {
                    return Ok((None, found, asked));
                }
                return Ok((
                    None,
                    self.context.stat(&place, AttributeFilter::for_stat()).await?,
                    asked,
                ));
            }
            let (reader, found) = self.context.open(&place).await?;
            Ok((Some(reader), found, asked))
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
        let ((reader, found, asked), ()) = match tokio::try_join!(finding, checking).map_err(by_inode) {
            Err(Errno::ESTALE) if !place.is_in_snapshot() => return self.open_removed(node, flags, user, asked).await,
            answers => answers?,
        };
        let file = self.files.open(&self.context, node, &found, asked)?;
        file.learn(&found, asked, reader);
        Ok(Handle::new(file, flags, user))
    }

    /// Opens a file that this mount has just made, without a query.
    pub(crate) fn open_new(&self, made: &Stat, flags: OFlag, user: u32) -> Result<Handle> {
        self.context.cache.keep_pages(made.node, made.metadata.generation);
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
                let last = self.context.recent_lookups.get(node).ok_or(Errno::ESTALE)?;
                self.files.open(&self.context, node, &last, asked)?
            }
        };
        file.keep_readable();
        file.outlive_removal(asked).await?;
        Ok(Handle::new(file, flags, user))
    }

    /// Opens what another client has created as `name` while `caller` was about to. `ids` are the caller's user and group. Returns
    /// `None` if the name is free again.
    ///
    /// The kernel takes the result for a new file, and checks no permissions. In any doubt this fails with `ESTALE`, upon which the
    /// kernel looks the name up again.
    pub(crate) async fn open_instead_of_creating(
        &self,
        (directory, name): (Node, &str),
        flags: OFlag,
        (caller, ids): (Caller, (u32, u32)),
        drops_privileges: bool,
    ) -> Result<Option<(Found, Handle)>> {
        let is_sticky = self.stat(directory).await?.metadata.entry.mode & STICKY != 0;
        let (place, asked) = (self.child(directory, name)?, Instant::now());
        let metadata = match self.find(&place).await {
            Err(Errno::ENOENT) => return Ok(None),
            found => found?,
        };
        let owners = self.context.owners.of(&metadata);
        let is_regular = metadata.entry.is_file() && metadata.posix().is_none_or(|posix| posix.special.is_none());
        // `fs.protected_regular` may forbid another user's file in a sticky directory.
        if !is_regular || (is_sticky && owners.0 != ids.0) || !surely_permits(metadata.entry.mode, owners, ids, flags) {
            return Err(Errno::ESTALE);
        }
        let mut found = self.found(directory, &place, metadata, asked).await;
        self.context.recent_lookups.keep(&found.stat);
        let handle = self.open(found.stat.node, flags, caller, drops_privileges).await?;
        found.stat = Stat {
            lifetime: Duration::ZERO,
            ..handle.file.stat()
        };
        Ok(Some((found, handle)))
    }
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
