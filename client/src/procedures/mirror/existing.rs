//! Compares the first round with the entries that the target has adopted.
//!
//! Both ends describe their trees as changes to an empty directory, in the same order, so one pass merges them. Each end describes a
//! file only at its first name. An adopted file therefore never stands in for two files of the source.

use std::collections::VecDeque;

use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, Shared};
use gabion_protocol::messages::master::mirrors::{
    ContentChange, ContentEnd, Cursor, EntryChange, NodeKind, Placement, TreeChange,
};
use tokio::sync::mpsc;

use super::comparison::{Comparer, Verdict, decided};
use super::end::End;
use super::pages::{Changes, Pages};
use super::replicas::Replicas;
use super::window::Window;
use crate::{Error, FsPath};

/// The part of a change that the target needs. It may depend on a comparison that is in progress.
pub(super) type Needed = BoxFuture<'static, Result<Option<TreeChange>, Error>>;

/// Merges the source's changes with the adopted entries.
pub(super) struct Merger<'a> {
    pages: Pages<'a>,
    /// The adopted entries that the round has not reached yet.
    entries: VecDeque<TreeChange>,
    comparer: Comparer<'a>,
    replicas: &'a Replicas<'a>,
    /// Whether the target has the source's last entry already.
    is_equal: Shared<Verdict>,
}

impl<'a> Merger<'a> {
    /// Begins at the entries of `target` that come `after` a position. There are none unless `changes` belong to a first round.
    pub(super) fn new(
        (changes, target): (Changes<'a>, &'a End),
        after: Option<Cursor>,
        window: Window,
        replicas: &'a Replicas<'a>,
    ) -> Self {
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
            comparer: Comparer::new(changes, own, window),
            replicas,
            is_equal: decided(false).shared(),
        }
    }

    /// Sends the changes that the target needs, given the source's `pages`.
    pub(super) async fn run(
        mut self,
        mut pages: mpsc::Receiver<Vec<TreeChange>>,
        needed: mpsc::Sender<Needed>,
    ) -> Result<(), Error> {
        while let Some(page) = pages.recv().await {
            for change in page {
                self.remove_before(Some(&change.path), &needed).await?;
                let change = self.reduce(change).await?;
                needed.send(change).await.map_err(Error::defect)?;
            }
        }
        self.remove_before(None, &needed).await
    }

    /// Sends removals for the entries that come before the source's `next` path, or for all if the source has no further one.
    async fn remove_before(&mut self, next: Option<&FsPath>, needed: &mpsc::Sender<Needed>) -> Result<(), Error> {
        loop {
            while self.entries.is_empty() {
                let Some(mut page) = self.pages.fetch().await? else {
                    return Ok(());
                };
                page.retain(|own| own.entry.is_some());
                self.entries = page.into();
            }
            let Some(surplus) = self.take_if(|own| next.is_none_or(|next| own.names().lt(next.names()))) else {
                return Ok(());
            };
            let removal = TreeChange {
                path: surplus.path,
                entry: Some(EntryChange {
                    placement: Placement::Removed,
                    node: None,
                }),
                content: None,
            };
            let removal = std::future::ready(Ok(Some(removal))).boxed();
            needed.send(removal).await.map_err(Error::defect)?;
        }
    }

    /// Returns the part of `change` that the target needs. The entries before its path must have been removed.
    async fn reduce(&mut self, mut change: TreeChange) -> Result<Needed, Error> {
        let mut if_equal = None;
        if change.entry.is_some() {
            let own = self.take_if(|own| *own == change.path);
            // A further name has no attributes. It is always linked again, because its first name may lead to a new file by now.
            let has_node = change.entry.as_ref().is_some_and(|entry| entry.node.is_some());
            let alike = own.as_ref().filter(|own| has_node && own.entry == change.entry);
            let verdict = match alike.map(|own| (&own.content, &change.content)) {
                Some((Some(own), Some(new))) => {
                    if_equal = self.replicas_only(&change.path, own, new);
                    self.comparer.start(&change.path, own, new).await?
                }
                Some((None, None)) => decided(true),
                _ => decided(false),
            };
            self.is_equal = verdict.shared();
            if let (Some(own), Some(new)) = (own.and_then(|own| own.entry), &mut change.entry)
                && own.placement == new.placement
                && new.placement == Placement::New(NodeKind::Directory)
            {
                new.placement = Placement::Kept;
            }
        }
        let is_equal = self.is_equal.clone();
        Ok(async move { Ok(if is_equal.await? { if_equal } else { Some(change) }) }.boxed())
    }

    /// Returns a change that gives the adopted file at `path` nothing but the source's number of replicas, if it lacks that.
    fn replicas_only(&self, path: &FsPath, own: &ContentChange, new: &ContentChange) -> Option<TreeChange> {
        let own = &own.located.as_ref()?.entry;
        self.replicas.of_adopted(new, own.replicas)?;
        Some(TreeChange {
            path: path.clone(),
            entry: Some(EntryChange {
                placement: Placement::Kept,
                node: None,
            }),
            content: Some(ContentChange {
                former: Some(path.clone()),
                spans: Vec::new(),
                end: ContentEnd::Complete {
                    length: own.length,
                    crc: None,
                    generation: None,
                },
                located: new.located.clone(),
            }),
        })
    }

    fn take_if(&mut self, is_wanted: impl FnOnce(&FsPath) -> bool) -> Option<TreeChange> {
        self.entries.pop_front_if(|first| is_wanted(&first.path))
    }
}
