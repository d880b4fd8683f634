//! Compares the first round with the entries that the target has adopted.
//!
//! Both ends describe their trees as changes to an empty directory, in the same order, so one pass merges them. Each end describes a
//! file only at its first name. An adopted file therefore never stands in for two files of the source.

use std::collections::VecDeque;

use gabion_protocol::messages::master::mirrors::{
    ContentChange, ContentEnd, Cursor, EntryChange, NodeKind, Placement, TreeChange,
};

use super::end::End;
use super::pages::{Changes, Pages};
use crate::{Error, FsPath};

/// The adopted entries that the round has not reached yet.
pub(super) struct Existing<'a> {
    pages: Pages<'a>,
    entries: VecDeque<TreeChange>,
    /// Whether the target has the source's last entry already.
    is_equal: bool,
}

impl<'a> Existing<'a> {
    /// Returns the entries of `target` that come `after` a position. There are none unless `changes` belong to a first round.
    pub(super) fn new(changes: Changes<'_>, target: &'a End, after: Option<Cursor>) -> Self {
        let own = Changes {
            end: target,
            from: None,
            to: &target.info.state.base,
        };
        let pages = Pages {
            changes: (changes.from.is_none() && !own.to.is_empty()).then_some(own),
            after: after.map(|after| Cursor { offset: None, ..after }),
        };
        Self {
            pages,
            entries: VecDeque::new(),
            is_equal: false,
        }
    }

    /// Returns the removal of the next entry if that comes before the source's `next` path, or if the source has no further one.
    pub(super) async fn removal_before(&mut self, next: Option<&FsPath>) -> Result<Option<TreeChange>, Error> {
        while self.entries.is_empty() {
            let Some(mut page) = self.pages.fetch().await? else {
                return Ok(None);
            };
            page.retain(|own| own.entry.is_some());
            self.entries = page.into();
        }
        let surplus = self.take_if(|own| next.is_none_or(|next| own.names().lt(next.names())));
        Ok(surplus.map(|own| TreeChange {
            path: own.path,
            entry: Some(EntryChange {
                placement: Placement::Removed,
                node: None,
            }),
            content: None,
        }))
    }

    /// Returns the part of `change` that the target needs. [`Self::removal_before`] must have returned `None` for its path.
    pub(super) fn reduce(&mut self, mut change: TreeChange) -> Option<TreeChange> {
        if change.entry.is_some() {
            let own = self.take_if(|own| *own == change.path);
            self.is_equal = own.as_ref().is_some_and(|own| are_equal(own, &change));
            if let (Some(own), Some(new)) = (own.and_then(|own| own.entry), &mut change.entry)
                && own.placement == new.placement
                && new.placement == Placement::New(NodeKind::Directory)
            {
                new.placement = Placement::Kept;
            }
        }
        (!self.is_equal).then_some(change)
    }

    fn take_if(&mut self, is_wanted: impl FnOnce(&FsPath) -> bool) -> Option<TreeChange> {
        match is_wanted(&self.entries.front()?.path) {
            true => self.entries.pop_front(),
            false => None,
        }
    }
}

fn are_equal(own: &TreeChange, new: &TreeChange) -> bool {
    // A further name has no attributes. It is always linked again, because its first name may lead to a new file by now.
    let has_node = new.entry.as_ref().is_some_and(|entry| entry.node.is_some());
    let has_same_content = match (&own.content, &new.content) {
        (Some(own), Some(new)) => checksum(own).is_some_and(|own| Some(own) == checksum(new)),
        (own, new) => own == new,
    };
    has_node && own.entry == new.entry && has_same_content
}

/// Returns the length and the checksum of the file that begins with `first`, if the masters know both.
fn checksum(first: &ContentChange) -> Option<(u64, u32)> {
    if let ContentEnd::Complete { length, crc, .. } = first.end {
        return Some((length, crc?));
    }
    let file = &first.located.as_ref()?.entry;
    (file.crc != 0).then_some((file.length, file.crc))
}
