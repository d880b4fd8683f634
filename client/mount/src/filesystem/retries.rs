//! Finishes calls by path whose file another client has replaced after its lookup.
//!
//! After `ESTALE` the kernel walks the path again, but only once. If the second attempt loses the race too, a change counts as made just
//! before the replacement, and a query is answered by the new file. A call on a descriptor walks no path, so it keeps its error.

use std::time::Duration;

use gabion_client::{AttributeFilter, Metadata};
use gabion_protocol::messages::master::{TrashCause, TrashEntry, TrashRef};

use gabion_protocol::permissions::Permissions;

use super::tables::Filesystem;
use crate::kernel::callers::{Caller, Retry};
use crate::posix::attributes::Stat;
use crate::posix::errors::{Errno, Result, by_name};
use crate::posix::nodes::Node;

impl Filesystem {
    /// Ends an attempt of `caller` on `node`. Returns its lookup if it has failed with `ESTALE`, and may be the last one.
    pub(super) fn lost_retry(&self, caller: Caller, node: Node, error: Option<&Errno>) -> Option<Box<Retry>> {
        let (id, is_stale) = (self.caller_id(caller, node), error == Some(&Errno::ESTALE));
        if is_stale {
            // The next lookup must not find the node in the cache.
            self.context.cache.outdate(node);
        }
        let retry = self.calls.lock().end_attribute_call(&id, node, is_stale);
        // The attempts of unknown callers that share a path cannot be counted, so each is treated as the last.
        retry.or_else(|| (is_stale && caller.thread.is_none()).then(|| self.lookup_of_closed_file(node))?)
    }

    /// Returns the recent lookup of `node` if no program has it open, so that any call on it must have used a path.
    fn lookup_of_closed_file(&self, node: Node) -> Option<Box<Retry>> {
        let lookup = self.context.cache.recent_lookup(node)?;
        let metadata = lookup.found;
        // The mount does not track who has a directory or a FIFO open.
        let is_tracked = !metadata.entry.is_directory() && metadata.posix.is_none_or(|posix| posix.special.is_none());
        if !is_tracked || self.handles.all().iter().any(|(_, handle)| handle.file.node == node) {
            return None;
        }
        Some(Box::new(Retry {
            place: self.child(lookup.directory, &lookup.name).ok()?,
            found: Stat::new(node, metadata, Duration::ZERO),
        }))
    }

    /// Returns the attributes of `node` for a call of `caller`, or those of the file that has replaced it during the second attempt.
    pub(super) async fn ask_for_call(&self, caller: Caller, node: Node, filter: AttributeFilter) -> Result<Metadata> {
        let answer = self.ask(node, filter.clone()).await;
        let Some(retry) = self.lost_retry(caller, node, answer.as_ref().err()) else {
            return answer;
        };
        let new = self.context.stat_with(&retry.place, filter).await.map_err(by_name)?;
        // The kernel has checked the permissions of the old file only.
        let access = |file: &Metadata| (file.entry.is_file(), Permissions::of(file));
        let with_acls = self.context.stat(&retry.place).await.map_err(by_name)?;
        if with_acls.entry.ino == new.entry.ino && access(&with_acls) == access(&retry.found.metadata) {
            Ok(new)
        } else {
            answer
        }
    }

    /// Returns the `result` of an unconditional change of `node` by `caller`, or `None` if a replacement has made the change pointless.
    pub(super) async fn unless_replaced<T>(&self, caller: Caller, node: Node, result: Result<T>) -> Result<Option<T>> {
        let Some(retry) = self.lost_retry(caller, node, result.as_ref().err()) else {
            return result.map(Some);
        };
        let is_replaced = self.find(&retry.place).await?.entry.ino != retry.found.metadata.entry.ino;
        if is_replaced && Box::pin(self.is_superseded(node)).await {
            Ok(None)
        } else {
            result.map(Some)
        }
    }

    /// Returns whether `node` has no name, and has been replaced or cannot be restored. A file that has left the key's grants only seems to be gone.
    async fn is_superseded(&self, node: Node) -> bool {
        let id = TrashRef::Ino(node.ino());
        let (reads_everything, found, trashed) = tokio::join!(
            self.reads_everything(),
            self.ask(node, AttributeFilter::None),
            self.context.client.trash_entry(&id),
        );
        let was_replaced = |entry: TrashEntry| entry.origin.is_some_and(|origin| origin.cause == TrashCause::Replaced);
        reads_everything
            && matches!(found.map(|found| found.parent), Ok(None) | Err(Errno::ESTALE))
            && trashed.map_or_else(|error| error.is_not_found(), was_replaced)
    }
}
