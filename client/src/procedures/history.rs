//! Lists the earlier states of a file or directory from snapshots, the trash and versions.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use gabion_protocol::limits::SNAPSHOT_DIRECTORY;
pub use gabion_protocol::messages::master::{Author, EarlierState, HistoryEvent, Store};
use gabion_protocol::messages::master::{FormerName, HistoryPart};
use gabion_protocol::permissions::{Account, Permissions, READ};
use gabion_protocol::setup::shell_word;
use gabion_protocol::text::printable;

use crate::{Client, Error, FsPath};

/// The most former paths that are searched. In a versioned directory, each save through a temporary name adds one.
const FORMER_PATHS_MAX: usize = 1024;

/// What [`list`] returns.
#[derive(Debug, Clone)]
pub struct Options {
    /// Leaves out the states that this user could not read then, or cannot read now. Without one, only the key's grants apply.
    pub reader: Option<Account>,
    /// The most states to return. The newest ones are chosen.
    pub limit: usize,
    /// The search ends after about this many states.
    pub examined_max: usize,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            reader: None,
            limit: usize::MAX,
            examined_max: usize::MAX,
        }
    }
}

/// The earlier states of a path.
#[derive(Debug, Default)]
pub struct History {
    /// The states, the newest first.
    pub states: Vec<EarlierState>,
    /// Whether the [`Options`] may have left some out.
    pub is_cut: bool,
    /// The path without symlinks, and those that it had before its renames.
    paths: Vec<FsPath>,
    /// How many states were found in snapshots of each name.
    sightings: BTreeMap<String, usize>,
}

/// Returns the history of `path`, at which nothing need be now. It follows renames. The history of a directory includes what was removed
/// or replaced below it. Of consecutive snapshots that have the same file, only the newest is listed.
///
/// # Errors
/// A denial if the key may not read `path`, and any error of reaching the masters ([`Error`]).
pub async fn list(client: &Client, path: &FsPath, options: &Options) -> Result<History, Error> {
    let (mut history, mut examined) = (History::default(), 0);
    let (path, until) = (path.clone(), u64::MAX);
    let mut waiting = VecDeque::from([(FormerName { path, until }, HistoryPart::Snapshots(None))]);
    // Several paths can lead to the same state.
    let mut seen = BTreeSet::new();
    // A file can have had a path twice, so each one comes with the revision up to which it is searched.
    let mut searched = BTreeMap::new();
    while let Some((name, part)) = waiting.pop_front() {
        let is_former = name.until != u64::MAX;
        let is_about_present = matches!(part, HistoryPart::Snapshots(_));
        let (resolved, mut page) = match client.history_page(&name.path, part).await {
            // A symlink has taken the place of a former directory.
            Ok((resolved, _)) if is_former && resolved != name.path => continue,
            Err(error) if is_former && (error.is_permission_denied() || error.is_not_found()) => continue,
            page => page?,
        };
        if history.paths.is_empty() {
            searched.insert(resolved.clone(), u64::MAX);
            history.paths.push(resolved);
        }
        examined += page.states.len();
        if is_former && is_about_present {
            // The masters also follow the inode that has this path now, which is another one.
            page.former_names.clear();
            page.states.retain(|state| state.path == name.path);
        }
        // What has left a former path after the rename is another file, and so are its earlier names.
        let kept = page.kept_names.into_iter().filter(|(left, _)| *left <= name.until);
        for former in page.former_names.into_iter().chain(kept.map(|(_, former)| former)) {
            let is_new = former.until <= name.until && searched.get(&former.path) < Some(&former.until);
            if is_new && history.paths.len() > FORMER_PATHS_MAX {
                history.is_cut = true;
            } else if is_new {
                searched.insert(former.path.clone(), former.until);
                history.paths.push(former.path.clone());
                waiting.push_back((former, HistoryPart::Snapshots(None)));
            }
        }
        // Another file has used this name before, and its states belong to the path where it went.
        for (ino, path) in page.moved_away {
            if is_former && !searched.contains_key(&path) {
                page.states.retain(|state| state.metadata.entry.ino != ino);
            }
        }
        for state in page.states {
            let snapshot = match &state.store {
                Store::Snapshot { directory, name } => Some((directory.to_string(), name.clone())),
                _ => None,
            };
            if state.revision <= name.until && seen.insert((state.metadata.entry.ino, snapshot.clone())) {
                if let Some((_, snapshot)) = snapshot {
                    *history.sightings.entry(snapshot).or_default() += 1;
                }
                if may_read(options.reader.as_ref(), &state) {
                    history.states.push(state);
                }
            }
        }
        waiting.extend(page.next.map(|next| (name, next)));
        if history.states.len() > options.limit.saturating_mul(2) {
            history.keep_newest(options.limit);
        }
        if examined >= options.examined_max {
            history.is_cut |= !waiting.is_empty();
            break;
        }
    }
    history.keep_newest(options.limit);
    Ok(history)
}

fn may_read(reader: Option<&Account>, state: &EarlierState) -> bool {
    reader.is_none_or(|reader| {
        let past = state.metadata.past.as_ref();
        Permissions::of(&state.metadata).allows(reader, READ) && past.is_some_and(|past| past.allows(reader, READ))
    })
}

impl History {
    /// Sorts the states, and drops repeated ones and those beyond `limit`.
    fn keep_newest(&mut self, limit: usize) {
        self.states
            .sort_by_key(|state| Reverse((state.revision, state.time_ms)));
        let mut known = BTreeSet::new();
        self.states.retain(
            |EarlierState {
                 store, path, metadata, ..
             }| {
                let is_file_in_snapshot = matches!(store, Store::Snapshot { .. }) && !metadata.entry.is_directory();
                let identity = (
                    metadata.entry.ino,
                    metadata.generation,
                    metadata.changed_ms,
                    metadata.entry.mode,
                );
                !is_file_in_snapshot || known.insert((identity, path.to_string()))
            },
        );
        self.is_cut |= self.states.len() > limit;
        self.states.truncate(limit);
    }

    /// Returns the path that a `state` of this history would have now, after all renames.
    #[must_use]
    pub fn present_path(&self, state: &EarlierState) -> FsPath {
        let is_snapshot = matches!(state.store, Store::Snapshot { .. });
        let above = self.paths.iter().filter(|path| !is_snapshot && path.holds(&state.path));
        let depth = above.map(|path| path.names().count()).max().unwrap_or(usize::MAX);
        let join = |top: &FsPath| {
            state
                .path
                .names()
                .skip(depth)
                .try_fold(top.clone(), |path, name| path.join(name))
                .ok()
        };
        self.paths.first().and_then(join).unwrap_or_else(|| state.path.clone())
    }

    /// Returns the shell command that brings a `state` of this history back to its [present path](Self::present_path). Whatever is at
    /// that path goes to the trash, or becomes an old version.
    #[must_use]
    pub fn command(&self, state: &EarlierState) -> String {
        let (path, target) = (word(state.path.as_str()), self.present_path(state));
        let mut command = match &state.store {
            Store::Snapshot { name, .. } => {
                // Only the path inside the snapshot is never ambiguous.
                let is_plain = target == state.path && self.sightings.get(name) == Some(&1);
                let source = if is_plain { target.clone() } else { stored_path(state) };
                format!("gabion snapshot restore {}", word(&format!("{source}@{name}")))
            }
            // A mount removes a directory after its entries, and those belong to it.
            Store::Trash(ino) if state.metadata.entry.is_directory() => format!("gabion trash restore -r {}", ino.0),
            Store::Trash(ino) => format!("gabion trash restore {} --parents --force", ino.0),
            Store::TrashedDirectory(ino) => format!("gabion trash restore {}:{path} --parents --force", ino.0),
            Store::Version(id) if target != state.path => format!("gabion versions restore {path} {id} --force"),
            Store::Version(id) => format!("gabion versions restore {path} {id}"),
        };
        if target != state.path {
            command.extend([" --to ", &word(target.as_str())]);
        }
        command
    }
}

/// Returns the path at which a state in a snapshot can be read. For other states, this is the path that they had.
#[must_use]
pub fn stored_path(state: &EarlierState) -> FsPath {
    let Store::Snapshot { directory, name } = &state.store else {
        return state.path.clone();
    };
    let below = state.path.names().skip(directory.names().count());
    let mut names = [SNAPSHOT_DIRECTORY, name].into_iter().chain(below);
    let stored = names.try_fold(directory.clone(), |path, name| path.join(name));
    stored.unwrap_or_else(|_| state.path.clone())
}

/// Returns who has caused `state` to be kept, if that is known.
#[must_use]
pub fn author(state: &EarlierState) -> Option<String> {
    match state.event {
        HistoryEvent::Scheduled => Some("schedule".to_owned()),
        _ => state.by.as_ref().map(Author::to_string),
    }
}

/// Returns `text` as one word of a shell. The word has no character that could mislead a terminal.
fn word(text: &str) -> String {
    if printable(text) == text {
        return shell_word(text);
    }
    let escaped = text.bytes().map(|byte| match byte {
        b' '..=b'~' if !b"\\'!".contains(&byte) => char::from(byte).to_string(),
        _ => format!("\\{byte:03o}"),
    });
    format!("$'{}'", String::from_iter(escaped))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shell_reads_each_word_as_it_was_meant() {
        for text in [
            "/a b",
            "/it's",
            "/$(x) `y` *",
            "/line\nend1",
            "/\u{1b}[2J'\\!",
            "/\u{202e}é",
        ] {
            let word = word(text);
            assert_eq!(printable(&word), word);
            let shell = std::process::Command::new("bash")
                .args(["-c", &format!("printf %s {word}")])
                .output();
            assert_eq!(shell.unwrap().stdout, text.as_bytes(), "{word}");
        }
    }
}
