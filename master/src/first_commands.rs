//! The commands that initialise a cluster. The first leader logs them, and a restore without a source applies them offline.

use gabion_protocol::Feature;
use gabion_protocol::health::Event;
use gabion_protocol::ids::{ClusterId, Timeline};
use gabion_protocol::keys::{Identity, Role};
use gabion_protocol::messages::master::{DefaultAccess, KeyChange};
use gabion_protocol::tls::TlsMode;

use crate::config::Config;
use crate::settings::{RETENTION_KEY, TLS_KEY, command_for};
use gabion_state::access::keys;
use gabion_state::events::note;
use gabion_state::locks::LockCommand;
use gabion_state::rows::{Rows, RowsError};
use gabion_state::settings::{self, SettingUpdate};
use gabion_state::{Bootstrap, Command, read};

/// Returns the very first command. It changes nothing in a cluster that exists.
pub(crate) fn bootstrap(config: &Config, cluster: ClusterId, wall_ms: i64) -> Command {
    Command::Bootstrap(Bootstrap {
        cluster,
        timeline: Timeline::FIRST,
        settings: config.cluster_settings(),
        wall_ms,
    })
}

/// Returns the commands that store the configured settings, as far as the feature level of `rows` allows. There are none once
/// the last of them has been applied.
pub(crate) fn initial_settings(config: &Config, rows: &dyn Rows, wall_ms: i64) -> Result<Vec<Command>, RowsError> {
    if read::trash_terms(rows)?.is_some() {
        return Ok(Vec::new());
    }
    let (level, cluster) = (read::level(rows)?, &config.cluster);
    let mut commands = settings_for_level(config, rows, wall_ms)?;
    if level >= Feature::Locks.level() {
        commands.push(Command::Locks(LockCommand::Begin(cluster.locks)));
    }
    // This comes last, because sessions can open after it.
    let keep_ms = cluster.trash.millis();
    commands.push(Command::BeginTrash { keep_ms });
    Ok(commands)
}

/// Returns the commands that give a new cluster the configured TLS mode, limit on retentions and default access, if its feature
/// level allows them and it has none yet.
pub(crate) fn settings_for_level(config: &Config, rows: &dyn Rows, wall_ms: i64) -> Result<Vec<Command>, RowsError> {
    let (set, level, cluster) = (settings::stored(rows)?, read::level(rows)?, &config.cluster);
    let tls = (cluster.tls != TlsMode::Off).then(|| cluster.tls.to_string());
    let limit = cluster.max_retention.map(|limit| limit.to_string());
    let mut commands = Vec::new();
    for (key, feature, value) in [
        (TLS_KEY, Feature::Tls, tls),
        (RETENTION_KEY, Feature::RetentionLimit, limit),
    ] {
        if let Some(value) = value.filter(|_| level >= feature.level() && !set.values.contains_key(key)) {
            let text = format!("{key}: {value} (configured for the new cluster)");
            let update = SettingUpdate {
                after: set.version + commands.len() as u64,
                key: key.to_owned(),
                value: Some(value),
                defaults: None,
            };
            commands.push(command_for(update, note("OPERATOR_CHANGE", &text, wall_ms)));
        }
    }
    let is_open = keys::policy(rows)?.unwrap_or_default().default == DefaultAccess::Full;
    if is_open && cluster.default_access == DefaultAccess::None && level >= Feature::Access.level() {
        let (role, id) = (Role::Master, format!("m{}", config.id));
        let text = "client keys without grants have no access (configured for the new cluster)";
        commands.push(Command::ChangeKeys {
            by: Identity { role, id },
            change: KeyChange::Default(DefaultAccess::None),
            event: note("KEYS_CHANGED", text, wall_ms),
        });
    }
    Ok(commands)
}

/// Returns the command that sets the TLS mode, if the settings still have the version `after`.
pub(crate) fn set_tls(after: u64, mode: TlsMode, event: Event) -> Command {
    let update = SettingUpdate {
        after,
        key: TLS_KEY.to_owned(),
        value: Some(mode.to_string()),
        defaults: None,
    };
    Command::ChangeSetting { update, event }
}
