//! Compares the masters' configurations with what the cluster has stored, and plans a change of one setting.

use std::collections::{BTreeMap, BTreeSet};

use gabion_protocol::config::{AutoSize, Span};
use gabion_protocol::error::WireError;
use gabion_protocol::health::Event;
use gabion_protocol::ids::MasterId;
use gabion_protocol::messages::master::{SettingChange, SettingInfo, SettingList, SettingMutability, SettingSource};
use gabion_protocol::settings::{Change, OutOfRange, Setting};
use gabion_protocol::text::cut;

use super::effective::{ClusterState, effective};
use super::table::{ECHO_BYTES_MAX, RETENTION_KEY, SETTINGS, invalid};
use super::values::{Values, stated, values, with_defaults, with_value, with_values};
use crate::config::{Config, involves};
use gabion_state::Command;
use gabion_state::key::FileDefaults;
use gabion_state::settings::SettingUpdate;

/// One master's configuration.
#[derive(Debug, Clone)]
struct MasterFile {
    /// The settings that it states explicitly.
    stated: Values,
    config: Config,
}

/// The settings of a cluster and of its masters, as one master knows them.
#[derive(Debug, Clone)]
pub(crate) struct Survey {
    own: Config,
    /// The configurations of all masters that are known, including this one.
    files: BTreeMap<u64, MasterFile>,
    cluster: ClusterState,
}

impl Survey {
    /// Creates the survey of the master with the configuration `own`. `peers` has the settings that other masters state.
    pub(crate) fn new(own: &Config, mut peers: BTreeMap<u64, Values>, cluster: ClusterState) -> Self {
        let defaults = with_defaults(own);
        peers.insert(own.id, stated(own));
        let files = peers.into_iter().map(|(id, stated)| {
            let config = with_values(&defaults, &stated);
            (id, MasterFile { stated, config })
        });
        Self {
            own: own.clone(),
            files: files.collect(),
            cluster,
        }
    }

    /// Describes one setting, or all of them.
    pub(crate) fn list(&self, only: Option<&Setting>) -> SettingList {
        let settings = only.map_or(&SETTINGS[..], std::slice::from_ref);
        let in_effect = values(&effective(&self.own, &self.cluster));
        let warnings = settings.iter().filter_map(|setting| self.warning(setting, &in_effect));
        let is_asked = |error: &OutOfRange| only.is_none_or(|setting| involves(error, setting.key));
        let conflicts = self
            .conflicts()
            .filter(|(_, error)| is_asked(error))
            .map(|(id, error)| {
                format!(
                    "the configuration of m{id} contradicts a value that was set with `gabion admin config`: \
                     {error}; set both of the conflicting settings with that command, or correct the configuration"
                )
            });
        SettingList {
            leader: MasterId(self.own.id),
            settings: settings.iter().map(|setting| self.info(setting, &in_effect)).collect(),
            warnings: warnings.chain(conflicts).collect(),
        }
    }

    /// Plans to set `setting` to `text`, or to reset it if that is `None`. Returns the description of the change, and the
    /// update to log unless there is nothing to change.
    ///
    /// # Errors
    /// If the setting cannot be changed with a command, or if the result would be invalid under any known master.
    pub(crate) fn plan(
        &self,
        setting: &Setting,
        text: Option<&str>,
    ) -> Result<(SettingChange, Option<SettingUpdate>), WireError> {
        let key = setting.key;
        let cannot = match text {
            Some(text) => format!("cannot set {key} to {:?}", cut(text, ECHO_BYTES_MAX)),
            None => format!("cannot reset {key}"),
        };
        check_changeable(setting, &cannot)?;
        let mut next = self.clone();
        let value = text.map(|text| with_value(&self.own, key, cut(text, ECHO_BYTES_MAX)));
        let value = value.transpose().map_err(|why| invalid(format!("{cannot}: {why}")))?;
        let value = value.and_then(|config| values(&config).remove(key));
        match &value {
            Some(value) => next.cluster.set.values.insert(key.to_owned(), value.clone()),
            None => next.cluster.set.values.remove(key),
        };
        self.check_no_new_conflict(&next, &cannot)?;

        let after = effective(&self.own, &next.cluster);
        let change = SettingChange {
            old: self.info(setting, &values(&effective(&self.own, &self.cluster))),
            new: next.info(setting, &values(&after)),
            warnings: next.list(Some(setting)).warnings,
        };
        let update = SettingUpdate {
            after: self.cluster.set.version,
            key: key.to_owned(),
            value,
            defaults: matches!(setting.change, Change::Stored(_)).then(|| FileDefaults {
                replicas: after.cluster.replicas,
                chunk_bytes: after.cluster.chunk_size.0,
                trash_ms: after.cluster.trash.millis(),
            }),
        };
        Ok((change, (next.cluster != self.cluster).then_some(update)))
    }

    /// Returns the masters under whose leadership the settings would be invalid, each with the reason.
    fn conflicts(&self) -> impl Iterator<Item = (u64, OutOfRange)> {
        let check = |file: &MasterFile| effective(&file.config, &self.cluster).check_ranges().err();
        self.files
            .iter()
            .filter_map(move |(id, file)| Some((*id, check(file)?)))
    }

    /// Refuses the state `next` if it has a conflict that this one does not have. An existing conflict must not block the
    /// change of an unrelated setting.
    fn check_no_new_conflict(&self, next: &Self, cannot: &str) -> Result<(), WireError> {
        let known: BTreeSet<_> = self.conflicts().map(|(id, error)| (id, error.to_string())).collect();
        // The check stops at the first error, and ranges come before relations, so an old conflict hides no new range error.
        let mut conflicts = next.conflicts().map(|(id, error)| (id, error.to_string()));
        let Some((id, why)) = conflicts.find(|conflict| !known.contains(conflict)) else {
            return Ok(());
        };
        let error = invalid(format!("{cannot}: {why}"));
        Err(match next.conflicts().count() == self.files.len() {
            true => error.help("choose another value; if it depends on another setting, change that one first"),
            false => error
                .why(format!(
                    "the value conflicts with the configuration of m{id}, which applies whenever that master is the \
                     leader"
                ))
                .help("first change the conflicting setting for the whole cluster with `gabion admin config set`"),
        })
    }

    /// Returns the masters that state `key` in their configuration, each with its value.
    fn stated_by(&self, key: &str) -> impl Iterator<Item = (u64, &String)> {
        let files = self.files.iter();
        files.filter_map(move |(id, file)| Some((*id, file.stated.get(key)?)))
    }

    fn info(&self, setting: &Setting, in_effect: &Values) -> SettingInfo {
        let (key, change) = (setting.key, setting.change);
        let source = match change {
            _ if self.cluster.set.values.contains_key(key) => SettingSource::Command,
            Change::Stored(_) | Change::Fixed(_) => SettingSource::Creation,
            _ if self.stated_by(key).any(|(id, _)| id == self.own.id) => SettingSource::File,
            _ => SettingSource::Default,
        };
        let (mutability, note) = match change {
            Change::Online => (SettingMutability::Online, setting.note),
            Change::Stored(note) => (SettingMutability::Online, Some(note)),
            Change::Fixed(why) => (SettingMutability::Fixed, Some(why)),
            Change::Restart | Change::RestartAll => (SettingMutability::Restart, Some(READ_AT_START)),
        };
        let files = self.stated_by(key).map(|(id, value)| (MasterId(id), value.clone()));
        // Scripts expect a size. The note says when it grows.
        let automatic = setting
            .auto
            .filter(|_| in_effect.get(key).is_some_and(|value| value == AutoSize::TEXT));
        SettingInfo {
            key: key.to_owned(),
            value: automatic.map_or_else(|| in_effect.get(key).cloned(), |size| Some(size.to_string())),
            source,
            mutability,
            note: note.map(str::to_owned),
            files: files.collect(),
        }
    }

    /// Returns the warning about a setting whose value in a file has no effect, or depends on which master leads.
    fn warning(&self, &Setting { key, change, .. }: &Setting, in_effect: &Values) -> Option<String> {
        let is_set = self.cluster.set.values.contains_key(key);
        let advice = match change {
            Change::Fixed(why) => format!(". {why}; remove the setting from the configuration"),
            Change::Stored(_) => format!(". To change the cluster's value, run: gabion admin config set {key} VALUE"),
            Change::Online if is_set => {
                format!(
                    ", which was set by an operator. To use the configured value again, run: gabion admin config reset \
                     {key}"
                )
            }
            Change::Online => return self.difference(key, &format!("run: gabion admin config set {key} VALUE")),
            Change::RestartAll => return self.difference(key, "give all masters the same value, and restart them"),
            Change::Restart => return None,
        };
        let value = in_effect.get(key)?;
        let ignored = by_value(self.stated_by(key).filter(|(_, stated)| *stated != value))?;
        Some(format!(
            "{key} is configured as {ignored}, but that has no effect: the cluster uses {value}{advice}"
        ))
    }

    /// Returns the warning about `key` if the masters' configurations give it different values.
    fn difference(&self, key: &str, advice: &str) -> Option<String> {
        let own = self.files.get(&self.own.id)?.stated.get(key);
        if self.files.values().all(|file| file.stated.get(key) == own) {
            return None;
        }
        let value_of = |(id, file): (&u64, &MasterFile)| Some((*id, values(&file.config).remove(key)?));
        let all: Vec<_> = self.files.iter().filter_map(value_of).collect();
        if all.windows(2).all(|pair| pair[0].1 == pair[1].1) {
            return None;
        }
        let all = by_value(all.iter().map(|(id, value)| (*id, value)))?;
        Some(format!(
            "{key} is {all}, so the cluster's behaviour depends on which master is the leader. To fix that, {advice}"
        ))
    }
}

/// Returns the command that stores `value` under `key`, which is no default of files, if the settings still have the version `after`.
pub(crate) fn store(after: u64, key: &str, value: Option<String>, event: Event) -> Command {
    let update = SettingUpdate {
        after,
        key: key.to_owned(),
        value,
        defaults: None,
    };
    command_for(update, event)
}

/// Returns the command that makes `update`, whose value has been validated.
pub(crate) fn command_for(update: SettingUpdate, event: Event) -> Command {
    if update.key != RETENTION_KEY {
        return Command::ChangeSetting { update, event };
    }
    let limit_ms = update
        .value
        .as_ref()
        .and_then(|text| text.parse().ok())
        .map(Span::millis);
    Command::LimitRetention {
        update,
        limit_ms,
        event,
    }
}

/// Why a setting cannot be changed with a command.
const READ_AT_START: &str = "Each master reads this setting from its own configuration when it starts";

/// Refuses a setting that a command cannot change, and says why.
fn check_changeable(setting: &Setting, cannot: &str) -> Result<(), WireError> {
    match setting.change {
        Change::Online | Change::Stored(_) => Ok(()),
        Change::Fixed(why) => Err(invalid(format!("{cannot}: this command cannot change that setting"))
            .why(why)
            .help("keep the current value; `gabion admin config list` shows which settings you can change")),
        Change::Restart | Change::RestartAll => Err(invalid(format!(
            "{cannot}: changing it requires a restart of the masters"
        ))
        .why(READ_AT_START)
        .help("change it in each master's configuration file, and restart the masters one at a time")),
    }
}

/// Groups masters by their values: `30s on m1, m2 and 15s on m3`. Returns `None` if there are none.
fn by_value<'a>(values: impl Iterator<Item = (u64, &'a String)>) -> Option<String> {
    let mut groups: Vec<(&String, String)> = Vec::new();
    for (id, value) in values {
        match groups.iter_mut().find(|(known, _)| *known == value) {
            Some((_, text)) => text.push_str(&format!(", m{id}")),
            None => groups.push((value, format!("{value} on m{id}"))),
        }
    }
    let groups: Vec<_> = groups.into_iter().map(|(_, text)| text).collect();
    (!groups.is_empty()).then(|| groups.join(" and "))
}
