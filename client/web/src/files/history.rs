//! Collects the earlier states of a file or folder from snapshots, versions and the trash.

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use gabion_client::versions::{ListedVersion, VersionId, version_position};
use gabion_client::{Entry, FileVersion, FsPath, Ino, KeyQuery, Metadata, snapshot_path};
use gabion_protocol::limits::LIST_PAGE_MAX;
use gabion_protocol::permissions::{READ, SEARCH};

use super::{Files, Found, Source, beginning, filter};
use crate::problem::{Problem, Result, if_present};

/// The most events of each kind that a history shows.
const EVENTS_MAX: usize = 100;
/// The most snapshots, and the most pages of versions or of the trash, that are searched for them.
const SNAPSHOTS_MAX: usize = 1000;
const PAGES_MAX: usize = 10;
const AT_ONCE: usize = 16;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Kind {
    /// The state in the snapshot of this name.
    Snapshot(String),
    Version,
    /// It was deleted, and nothing has its path now.
    Removed,
    Replaced,
}

/// An earlier state.
pub(crate) struct Event {
    pub(crate) time_ms: i64,
    pub(crate) kind: Kind,
    /// Together with `source`, this leads to the state.
    pub(crate) path: FsPath,
    pub(crate) source: Source,
    pub(crate) entry: Entry,
    /// The write that gave a file this content. Two states with the same one are listed once.
    content: Option<FileVersion>,
}

#[derive(Default)]
pub(crate) struct History {
    /// The newest first.
    pub(crate) events: Vec<Event>,
    /// Whether there is more than was searched or is shown.
    pub(crate) is_cut: bool,
}

impl History {
    /// Keeps the newest of `candidates` for which `check` finds that the person may see them.
    async fn add<F: Future<Output = Result<Event>>>(
        &mut self,
        mut candidates: Vec<Event>,
        check: impl Fn(Event) -> F,
    ) -> Result<()> {
        candidates.sort_by_key(|event| std::cmp::Reverse(event.time_ms));
        self.is_cut |= candidates.len() > EVENTS_MAX;
        let checks = Vec::from_iter(candidates.into_iter().take(EVENTS_MAX).map(check));
        let mut checked = stream::iter(checks).buffered(AT_ONCE);
        while let Some(event) = checked.next().await {
            self.events.extend(if_present(event)?);
        }
        Ok(())
    }
}

impl Files {
    /// Returns the history of the path of `found`, where nothing need be now. That of a folder includes what was deleted from it.
    pub(crate) async fn history(&self, found: &Found) -> Result<History> {
        let mut history = History::default();
        let is_folder = found.entry().is_ok_and(|entry| entry.entry.is_directory());
        if is_folder {
            self.require((&found.path, found.entry()?), READ | SEARCH, "list it")?;
        }
        if found.is_versioned() {
            if_present(Box::pin(self.add_versions(found, is_folder, &mut history)).await)?;
        }
        if_present(Box::pin(self.add_trash(found, &mut history)).await)?;
        Box::pin(self.add_snapshots(found, &mut history)).await?;
        history.events.sort_by_key(|event| std::cmp::Reverse(event.time_ms));
        Ok(history)
    }

    /// Adds the snapshots in which the path exists. Of those that hold the same file, only the newest counts.
    async fn add_snapshots(&self, found: &Found, history: &mut History) -> Result<()> {
        // Only the list of all snapshots has those above a grant.
        let mut snapshots = self.client.snapshots(None).await?;
        snapshots.retain(|snapshot| snapshot.directory.holds(&found.path));
        snapshots.sort_by_key(|snapshot| std::cmp::Reverse(snapshot.moment));
        history.is_cut |= snapshots.len() > SNAPSHOTS_MAX;
        snapshots.truncate(SNAPSHOTS_MAX);
        let states = stream::iter(snapshots).map(|snapshot| async move {
            let mut below = found.path.names().skip(snapshot.directory.names().count());
            let path = below.try_fold(snapshot_path(&snapshot.directory, &snapshot.name)?, |path, name| {
                path.join(name)
            })?;
            let state = if_present(self.at(Ino::ROOT).stat(&path, filter()).await)?;
            let (time_ms, kind) = (snapshot.created_ms, Kind::Snapshot(snapshot.name));
            Ok::<_, Problem>(state.map(|state| Event {
                time_ms,
                kind,
                path,
                source: Source::Present,
                content: state.entry.is_file().then(|| state.version()),
                entry: state.entry,
            }))
        });
        let states: Vec<_> = states.buffered(AT_ONCE).try_collect().await?;
        let mut distinct = Vec::<Event>::new();
        for state in states
            .into_iter()
            .flatten()
            .filter(|state| state.entry.target().is_none())
        {
            let versions = history
                .events
                .iter()
                .filter(|event| event.kind == Kind::Version)
                .map(|event| event.content);
            let mut known = versions
                .chain(distinct.last().map(|newer| newer.content))
                .chain(found.entry().ok().map(|present| Some(present.version())));
            if state.content.is_none() || !known.any(|known| known == state.content) {
                distinct.push(state);
            }
        }
        history
            .add(
                distinct,
                |event| async move { self.find(&event.path).await.map(|_| event) },
            )
            .await
    }

    /// Adds the old versions of a file, or the last version of each file that was deleted from a folder.
    async fn add_versions(&self, found: &Found, is_folder: bool, history: &mut History) -> Result<()> {
        let depth = found
            .chain
            .iter()
            .rposition(|above| above.entry.is_directory())
            .unwrap_or(0);
        let (directory, key) = (
            beginning(&found.path, depth),
            Vec::from_iter(found.path.names().skip(depth)).join("/"),
        );
        let mut query = KeyQuery {
            prefix: key.clone(),
            is_recursive: true,
            limit: LIST_PAGE_MAX as u32,
            ..KeyQuery::default()
        };
        let (mut events, mut deleted) = (Vec::new(), None::<(String, i64)>);
        for pages in 1.. {
            let page = self.client.list_versions(&directory, query.clone()).await?;
            let is_past_key = !is_folder
                && page
                    .versions
                    .last()
                    .is_some_and(|last| last.position() > version_position(&key, 0));
            for ListedVersion {
                key: listed,
                metadata,
                is_latest,
            } in page
                .versions
                .into_iter()
                .filter(|listed| is_folder || listed.key == key)
            {
                let Some((Some(info), content, Metadata { entry, .. })) =
                    metadata.map(|version| (version.version_info(), Some(version.version()), version))
                else {
                    continue;
                };
                if info.is_marker {
                    deleted = is_latest.then_some((listed, info.created_ms)).or(deleted);
                    continue;
                }
                let (time_ms, kind) = match deleted.take().filter(|(key, _)| *key == listed) {
                    Some((_, deleted_ms)) => (deleted_ms, Kind::Removed),
                    None if is_folder || is_latest => continue,
                    None if info.number == 0 => (entry.modified_ms, Kind::Version),
                    None => (info.created_ms, Kind::Version),
                };
                let (path, source) = (
                    FsPath::parse(&format!("{directory}/{listed}"))?,
                    Source::Version(info.id()),
                );
                events.push(Event {
                    time_ms,
                    kind,
                    path,
                    source,
                    entry,
                    content,
                });
            }
            query.after = page.next.filter(|_| !is_past_key);
            history.is_cut |= query.after.is_some() && pages == PAGES_MAX;
            if query.after.is_none() || pages == PAGES_MAX {
                break;
            }
        }
        let check = |event: Event| async move {
            let id = if let Source::Version(id) = event.source {
                id
            } else {
                VersionId::Null
            };
            let (below, (_, version)) = (
                self.find_listed(found, &event.path).await?,
                self.at(Ino::ROOT).find_version(&event.path, Some(id), filter()).await?,
            );
            self.require_version(&below, &version, Some(&found.path))
                .await
                .map(|()| event)
        };
        history.add(events, check).await
    }

    /// Adds what the trash has from the path, and from below it.
    async fn add_trash(&self, found: &Found, history: &mut History) -> Result<()> {
        let (removals, is_cut) = self
            .client
            .first_trash_below(&found.path, PAGES_MAX * LIST_PAGE_MAX)
            .await?;
        history.is_cut |= is_cut;
        let events = removals.into_iter().map(|removed| Event {
            time_ms: removed.removed_ms,
            kind: Kind::Removed,
            path: removed.path,
            source: Source::Trash(removed.id.ino),
            entry: removed.entry,
            content: None,
        });
        let check = |mut event: Event| async move {
            let place = self.find_listed(found, &event.path).await?;
            if let Source::Trash(ino) = event.source {
                self.trashed(&place, ino).await?;
            }
            if place.entry().is_ok() {
                event.kind = Kind::Replaced;
            }
            Ok(event)
        };
        history.add(events.collect(), check).await
    }

    /// Finds a `path` at or below `top`. Its name is shown, so the person must be allowed to list the directories in between.
    async fn find_listed(&self, top: &Found, path: &FsPath) -> Result<Found> {
        let found = self.find(path).await?;
        let mut between = found
            .chain
            .iter()
            .take(path.names().count())
            .skip(top.path.names().count());
        match between.all(|above| self.may(above, READ)) {
            true => Ok(found),
            false => Err(Problem::not_found(path)),
        }
    }
}
