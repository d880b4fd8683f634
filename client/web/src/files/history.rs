//! Finds the earlier states of a file or folder that a person may read. A file in a snapshot has a path of its own.

use std::collections::{BTreeMap, BTreeSet};

use gabion_client::procedures::history::{self, EarlierState, History, HistoryEvent, Store};
use gabion_client::versions::VersionId;
use gabion_client::{FsPath, Ino, KeptIn, Metadata, TrashRef};
use gabion_protocol::permissions::{READ, SEARCH};
use hyper::StatusCode;

use super::listing::PAGE_LENGTH;
use super::{Files, Found, beginning, filter};
use crate::problem::{Problem, Result, if_present};

/// The most states that are searched.
const EXAMINED_MAX: usize = 20_000;

/// Which state of a path is meant.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Source {
    Present,
    Version(VersionId),
    Trash(Ino),
    /// What went to the trash inside the folder with this number.
    Removed(Ino),
    /// All that the last deletion has removed at or below the path.
    LastRemoval,
}

/// One line of a history.
pub(crate) struct Line {
    pub(crate) state: EarlierState,
    /// The path that the state would have now.
    pub(crate) present: FsPath,
    /// The folder that is gone, if the line stands for all that was deleted in it.
    pub(crate) folder: Option<FsPath>,
}

pub(crate) struct HistoryPage {
    pub(crate) lines: Vec<Line>,
    /// The first page has the number 0.
    pub(crate) number: usize,
    pub(crate) has_more: bool,
    /// Whether the search has ended before the history.
    pub(crate) is_cut: bool,
}

impl Files {
    /// Returns a page of the history of `found`. What was deleted in a folder that was then deleted itself takes a single line.
    pub(crate) async fn history_page(&self, found: &Found, number: usize) -> Result<HistoryPage> {
        let mut history = self.history(found).await?;
        let (start, mut lines) = (number.saturating_mul(PAGE_LENGTH), Vec::new());
        let end = start.saturating_add(PAGE_LENGTH);
        let (mut folders, mut listed, mut renamed) = (BTreeMap::new(), BTreeSet::new(), BTreeSet::new());
        for state in std::mem::take(&mut history.states) {
            if lines.len() > end {
                break;
            }
            let (present, mut folder) = (history.present_path(&state), None);
            let is_deleted = state.event == HistoryEvent::Removed && present == state.path;
            if state.event == HistoryEvent::Renamed {
                renamed.extend((1..state.path.names().count()).map(|depth| beginning(&state.path, depth)));
            }
            if let Some((parent, _)) = present
                .parent_and_name()
                .filter(|_| is_deleted && state.below.len() > 1)
            {
                if !folders.contains_key(&parent) {
                    folders.insert(parent.clone(), self.deleted_folder(found, &parent, &state).await?);
                }
                folder = folders[&parent].clone().filter(|folder| !renamed.contains(folder));
            }
            if is_deleted
                && folder.is_none()
                && state.metadata.entry.is_directory()
                && matches!(state.store, Store::Trash(_))
            {
                listed.insert(present.clone());
            }
            if folder.clone().is_none_or(|folder| listed.insert(folder)) {
                lines.push(Line { state, present, folder });
            }
        }
        Ok(HistoryPage {
            has_more: lines.len() > end,
            lines: lines.into_iter().skip(start).take(PAGE_LENGTH).collect(),
            number,
            is_cut: history.is_cut,
        })
    }

    /// Returns the highest folder below `top` on the way to `parent` that was deleted after `state`, which was in there.
    async fn deleted_folder(&self, top: &Found, parent: &FsPath, state: &EarlierState) -> Result<Option<FsPath>> {
        // This is the depth of the first name that does not exist.
        let depth = if_present(self.find(parent).await)?.map_or(usize::MAX, |way| way.chain.len());
        let depth = depth.max(top.path.names().count() + 1);
        if depth > parent.names().count() {
            return Ok(None);
        }
        let kept_in = if matches!(state.store, Store::Version(_)) {
            KeptIn::Versions
        } else {
            KeptIn::Trash
        };
        // A folder that was only renamed has left no record.
        let folder = beginning(parent, depth);
        let former = if_present(self.client.former_directory(&folder, kept_in, state.time_ms).await)?;
        Ok(former.flatten().map(|_| folder))
    }

    /// Returns the history of the path of `found`, where nothing need be now.
    pub(super) async fn history(&self, found: &Found) -> Result<History> {
        if let Some(folder) = found.entry().ok().filter(|folder| folder.entry.is_directory()) {
            self.require((&found.path, folder), READ | SEARCH, "list it")?;
        }
        let options = history::Options {
            reader: self.user.as_ref().map(|user| user.account.clone()),
            limit: EXAMINED_MAX,
            examined_max: EXAMINED_MAX,
        };
        match Box::pin(history::list(&self.client, &found.path, &options)).await {
            // The person may only pass through this folder.
            Err(error) if error.is_permission_denied() && found.entry().is_ok() => Ok(History::default()),
            listed => Ok(listed?),
        }
    }

    /// Returns the state `source` of the path of `found`, if the person may read it.
    pub(super) async fn earlier(&self, found: &Found, source: Source) -> Result<Metadata> {
        let in_trash = async |what| {
            let gone = "This is no longer in the trash. Somebody may have restored it already.";
            let removed = if_present(self.client.trash_entry(&what).await)?;
            let removed = removed.ok_or_else(|| Problem::new(StatusCode::NOT_FOUND, gone))?;
            match removed.path == found.path {
                true => Ok(self.at(removed.id.ino).stat(&FsPath::root(), filter()).await?),
                false => Err(Problem::not_found(&found.path)),
            }
        };
        let state = match source {
            Source::Present => found.entry()?.clone(),
            Source::Version(id) => {
                self.at(Ino::ROOT)
                    .find_version(&found.path, Some(id), filter().and_symlinks())
                    .await?
                    .1
            }
            Source::LastRemoval => return Err(Problem::not_found(&found.path)),
            Source::Trash(ino) => in_trash(TrashRef::Ino(ino)).await?,
            Source::Removed(ino) => {
                let path = found.path.clone();
                in_trash(TrashRef::Through { path, ino }).await?
            }
        };
        self.require_state(found, source, &state).map(|()| state)
    }

    /// Fails unless the person may read `state`, which was found as the state `source` of `found`.
    pub(super) fn require_state(&self, found: &Found, source: Source, state: &Metadata) -> Result<()> {
        let is_marker = state.version_info().is_some_and(|info| info.is_marker);
        // Without the permissions of the past, only the file that is at the path may be read.
        let is_checked = source == Source::Present
            || self.user.is_none()
            || state.past.is_some()
            || found.entry().is_ok_and(|present| present.entry.ino == state.entry.ino);
        match is_checked && !is_marker {
            true => self.require((&found.path, state), READ, "read it"),
            false => Err(Problem::not_found(&found.path)),
        }
    }
}
