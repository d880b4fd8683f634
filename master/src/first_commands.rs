//! The commands that initialise a cluster. The first leader logs them, and a restore without a source applies them offline.

use gabion_protocol::Feature;
use gabion_protocol::health::Event;
use gabion_protocol::ids::{ClusterId, Timeline};
use gabion_protocol::tls::TlsMode;

use crate::config::Config;
use crate::settings::TLS_KEY;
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
    let mut commands = Vec::from_iter(initial_tls(config, rows, wall_ms)?);
    if level >= Feature::Locks.level() {
        commands.push(Command::Locks(LockCommand::Begin(cluster.locks)));
    }
    // This comes last, because sessions can open after it.
    let keep_ms = cluster.trash.millis();
    commands.push(Command::BeginTrash { keep_ms });
    Ok(commands)
}

/// Returns the command that gives a new cluster the configured TLS mode, if its feature level allows that and it has none yet.
pub(crate) fn initial_tls(config: &Config, rows: &dyn Rows, wall_ms: i64) -> Result<Option<Command>, RowsError> {
    let (set, mode) = (settings::stored(rows)?, config.cluster.tls);
    if read::level(rows)? < Feature::Tls.level() || mode == TlsMode::Off || set.values.contains_key(TLS_KEY) {
        return Ok(None);
    }
    let text = format!("{TLS_KEY}: {mode} (configured for the new cluster)");
    Ok(Some(set_tls(
        set.version,
        mode,
        note("OPERATOR_CHANGE", &text, wall_ms),
    )))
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
