//! Reads and writes the settings of a configuration as text, by key. Values pass through the same types as those of a file,
//! so both are parsed alike.

use std::collections::BTreeMap;

use toml::{Table, Value};

use super::table::SETTINGS;
use crate::config::Config;

/// Settings as text, by key.
pub(crate) type Values = BTreeMap<String, String>;

fn as_table(config: &Config) -> Table {
    // A configuration was read from TOML, so it can be written as TOML.
    Table::try_from(config).unwrap_or_default()
}

/// Returns all settings in the tables of `config` that have a value.
pub(super) fn values(config: &Config) -> Values {
    let mut values = Values::new();
    for (name, table) in as_table(config) {
        for (key, value) in table.as_table().into_iter().flatten() {
            let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
            values.insert(format!("{name}.{key}"), text);
        }
    }
    values
}

/// Returns `config` with the default for every setting in its tables.
pub(super) fn with_defaults(config: &Config) -> Config {
    let mut table = as_table(config);
    table.retain(|_, value| !value.is_table());
    table.try_into().unwrap_or_else(|_| config.clone())
}

/// Returns the settings that `config` states explicitly, as opposed to those that it leaves at their default.
pub(crate) fn stated(config: &Config) -> Values {
    let (mut stated, defaults) = (values(config), values(&with_defaults(config)));
    stated.retain(|key, value| config.given.contains(key) || defaults.get(key) != Some(value));
    stated
}

/// Returns `config` with the setting `key` changed to `text`. Fails with the reason if `text` is not of the setting's type.
pub(super) fn with_value(config: &Config, key: &str, text: &str) -> Result<Config, String> {
    let text = text.trim().trim_matches('"');
    let mut table = as_table(config);
    let (name, field) = key.split_once('.').unwrap_or((key, ""));
    let section = table.get_mut(name).and_then(Value::as_table_mut);
    let section = section.ok_or("there is no such setting")?;
    // Times and sizes are text. Their parsers explain a missing unit better than a type error does.
    let is_text = section.get(field).is_some_and(Value::is_str);
    let typed = text.parse().map(Value::Integer);
    let typed = typed.or_else(|_| text.parse().map(Value::Boolean)).ok();
    section.insert(
        field.to_owned(),
        typed.filter(|_| !is_text).unwrap_or_else(|| text.into()),
    );
    let changed = table.try_into::<Config>();
    changed.map_err(|error| error.message().replace("u8", "a small whole number"))
}

/// Returns `config` with all of `values`. A value that this program cannot read, because a newer one wrote it, is skipped.
pub(super) fn with_values(config: &Config, values: &Values) -> Config {
    let known = SETTINGS.iter().filter_map(|setting| values.get_key_value(setting.key));
    known.fold(config.clone(), |config, (key, text)| {
        with_value(&config, key, text).unwrap_or(config)
    })
}
