//! Settings that operators have changed while the cluster runs.
//!
//! Keys and values are text that only the leader interprets, so a new setting needs no new command. The defaults for files
//! are the exception, because commands use them: they are stored as numbers, too.

use gabion_protocol::health::Event;
use gabion_protocol::limits::{self, HEALTH_TEXT_BYTES_MAX};
use serde::{Deserialize, Serialize};

use super::events::{self, HealthChange};
use crate::store::key::{
    self, ClusterKey, FileDefaults, OperatorSettings, OperatorSettingsKey, TrashTerms, TrashTermsKey,
};
use crate::store::reply::{Outcome, Refusal};
use crate::store::rows::{Rows, RowsError};
use crate::store::tx::{ApplyError, Tx, at_most};

/// Most settings that can be stored: several times the number that exist.
const SETTINGS_MAX: usize = 256;

/// A change of one setting **[format]**.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SettingUpdate {
    /// The [`OperatorSettings::version`] against which the leader validated the change.
    pub after: u64,
    /// The setting's key.
    pub key: String,
    /// Its new value; `None` resets it.
    pub value: Option<String>,
    /// The new defaults for files, if the setting is one of them.
    pub defaults: Option<FileDefaults>,
}

/// Makes `update` and stores `event`. Does nothing if another change came first, because the two were not validated together.
pub(crate) fn change(tx: &mut Tx<'_>, update: &SettingUpdate, event: &Event) -> Result<Outcome, ApplyError> {
    let mut set = stored(tx.rows())?;
    if set.version != update.after {
        return Ok(Outcome::Done);
    }
    set.version += 1;
    at_most(update.key.len(), HEALTH_TEXT_BYTES_MAX)?;
    at_most(update.value.as_ref().map_or(0, String::len), HEALTH_TEXT_BYTES_MAX)?;
    match &update.value {
        Some(value) => set.values.insert(update.key.clone(), value.clone()),
        None => set.values.remove(&update.key),
    };
    at_most(set.values.len(), SETTINGS_MAX)?;
    if let Some(defaults) = update.defaults {
        if !replicas_fit(defaults.replicas) || !chunk_bytes_fit(defaults.chunk_bytes) {
            return Err(Refusal::Settings.into());
        }
        set.initial.get_or_insert(file_defaults(tx.rows())?);
        let mut cluster = tx.world.cluster;
        cluster.settings.replicas = defaults.replicas;
        cluster.settings.chunk_bytes = defaults.chunk_bytes;
        tx.put(&ClusterKey, &cluster);
        let keep_ms = defaults.trash_ms;
        tx.put(&TrashTermsKey, &TrashTerms { keep_ms });
    }
    tx.put(&OperatorSettingsKey, &set);
    events::record(tx, event, &HealthChange::Nothing)
}

/// As [`change`], and stores the limit on retentions that `update` stands for.
pub(crate) fn limit_retention(
    tx: &mut Tx<'_>,
    update: &SettingUpdate,
    limit_ms: Option<u64>,
    event: &Event,
) -> Result<Outcome, ApplyError> {
    if stored(tx.rows())?.version == update.after {
        tx.set(&key::RetentionLimitKey, limit_ms.map(key::RetentionLimit).as_ref());
    }
    change(tx, update, event)
}

/// Returns the settings that operators have changed.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn stored(rows: &dyn Rows) -> Result<OperatorSettings, RowsError> {
    Ok(key::get(rows, &OperatorSettingsKey)?.unwrap_or_default())
}

/// Returns the current defaults for files.
///
/// # Errors
/// [`RowsError`] if the store fails, a row is damaged, or the cluster was not created yet.
pub fn file_defaults(rows: &dyn Rows) -> Result<FileDefaults, RowsError> {
    let settings = key::require(rows, &ClusterKey)?.settings;
    Ok(FileDefaults {
        replicas: settings.replicas,
        chunk_bytes: settings.chunk_bytes,
        trash_ms: key::get(rows, &TrashTermsKey)?.unwrap_or_default().keep_ms,
    })
}

/// Returns whether a file may have this number of replicas.
pub(crate) fn replicas_fit(replicas: u8) -> bool {
    (1..=limits::REPLICAS_MAX).contains(&replicas)
}

/// Returns whether chunks may have this length: whole blocks, within the limits.
pub(crate) fn chunk_bytes_fit(bytes: u64) -> bool {
    (limits::CHUNK_BYTES_MIN..=limits::CHUNK_BYTES_MAX).contains(&bytes)
        && bytes.is_multiple_of(limits::BLOCK_BYTES as u64)
}
