//! Lists the earlier states of a file or directory from snapshots, the trash and versions.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use gabion_protocol::limits::SNAPSHOT_DIRECTORY;
pub use gabion_protocol::messages::master::{Author, EarlierState, HistoryEvent, Store};
use gabion_protocol::messages::master::{HistoryPart, Lead};
use gabion_protocol::permissions::{Account, Permissions, READ};
use gabion_protocol::setup::shell_word;
use gabion_protocol::text::printable;

use crate::{Client, Error, FsPath, Ino};

/// The most other names that are searched. Each save through a temporary name adds one.
const LEADS_MAX: usize = 1024;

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
    /// The path without symlinks.
    path: Option<FsPath>,
    /// The inodes and the stores of the states that were found.
    seen: BTreeSet<(Ino, Option<(FsPath, String)>)>,
    /// How many states were found in snapshots of each name.
    sightings: BTreeMap<String, usize>,
}

/// Returns the history of `path`, at which nothing need be now.
///
/// It has all states under that name, and below it for a directory. Under the other names of its files, it has the states of those files
/// and of the ones that have ended there. Of consecutive snapshots that have the same file, only the newest is listed.
///
/// # Errors
/// A denial if the key may not read `path`, and any error of reaching the masters ([`Error`]).
pub async fn list(client: &Client, path: &FsPath, options: &Options) -> Result<History, Error> {
    let (mut history, mut examined) = (History::default(), 0);
    let mut waiting = VecDeque::from([(None::<Lead>, HistoryPart::Snapshots(None))]);
    // A name can lead here several times, so each one comes with the revision up to which it is searched.
    let mut searched = BTreeMap::new();
    let (mut ended, mut undecided) = (BTreeSet::new(), Vec::new());
    while let Some((lead, part)) = waiting.pop_front() {
        let (resolved, mut page) = client.history_under(path, lead.as_ref(), part).await?;
        history.path = Some(resolved);
        examined += page.states.len();
        for state in page.states {
            ended.extend(state.has_ended.then_some(state.file));
            match lead.as_ref().is_none_or(|lead| lead.is_own) || state.is_present_file || state.has_ended {
                true => history.add(state, options),
                false => undecided.push(state),
            }
        }
        // The present name comes first, so that a snapshot shows a file with hard links under that one.
        if let Some(next) = page.next {
            waiting.push_front((lead, next));
        }
        page.former_names.sort_by_key(|lead| Reverse(lead.until));
        for lead in page.former_names {
            let name = (lead.path.clone(), lead.directory, lead.is_own);
            if searched.len() > LEADS_MAX {
                history.is_cut = true;
            } else if searched.get(&name) < Some(&lead.until) {
                searched.insert(name, lead.until);
                waiting.push_back((Some(lead), HistoryPart::Snapshots(None)));
            }
        }
        if history.states.len() > options.limit.saturating_mul(2) {
            history.keep_newest(options.limit);
        }
        if examined >= options.examined_max {
            history.is_cut |= !waiting.is_empty();
            break;
        }
    }
    for state in undecided.into_iter().filter(|state| ended.contains(&state.file)) {
        history.add(state, options);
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
    /// Adds `state`, unless another name has led to it already or the reader may not see it.
    fn add(&mut self, state: EarlierState, options: &Options) {
        let snapshot = match &state.store {
            Store::Snapshot { directory, name } => Some((directory.clone(), name.clone())),
            _ => None,
        };
        if self.seen.insert((state.metadata.entry.ino, snapshot.clone())) {
            if let Some((_, name)) = snapshot {
                *self.sightings.entry(name).or_default() += 1;
            }
            self.states
                .extend(may_read(options.reader.as_ref(), &state).then_some(state));
        }
    }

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
        let join = |top: FsPath| state.below.iter().try_fold(top, |path, name| path.join(name)).ok();
        self.path.clone().and_then(join).unwrap_or_else(|| state.path.clone())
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
            // A mount removes a directory after its entries, and those belong to it. A copy stands only for a folder object.
            Store::Trash(ino) if state.metadata.entry.is_directory() && state.file == *ino => {
                format!("gabion trash restore -r {}", ino.0)
            }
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
#[doc(hidden)]
#[must_use]
pub fn word(text: &str) -> String {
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
