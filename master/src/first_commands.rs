//! The commands that initialise a cluster. The first leader logs them, and a restore applies them offline.

use gabion_protocol::hello::{LEVEL_MAX, LEVEL_MIN};
use gabion_protocol::ids::{ClusterId, Timeline};
use gabion_protocol::keys::{Identity, Role};
use gabion_protocol::messages::master::{DefaultAccess, KeyChange};
use gabion_protocol::tls::TlsMode;

use crate::config::Config;
use crate::settings::{RETENTION_KEY, TLS_KEY, store};
use gabion_state::access::keys;
use gabion_state::events::note;
use gabion_state::locks::LockCommand;
use gabion_state::rows::{Rows, RowsError};
use gabion_state::settings;
use gabion_state::{Bootstrap, Command, read};

/// Returns the commands that `rows` lack before this release can serve them. A new cluster needs all its first commands. One that an
/// older release has left needs a higher feature level.
pub(crate) fn missing(
    config: &Config,
    cluster: ClusterId,
    rows: &dyn Rows,
    wall_ms: i64,
) -> Result<Vec<Command>, RowsError> {
    let mut commands = Vec::new();
    if read::cluster(rows)?.is_none() {
        commands.push(Command::Bootstrap(Bootstrap {
            cluster,
            timeline: Timeline::FIRST,
            settings: config.cluster_settings(),
            wall_ms,
        }));
    }
    let is_new = read::trash_terms(rows)?.is_none();
    let level = match is_new && !config.begins_at_previous_level {
        true => LEVEL_MAX,
        false => LEVEL_MIN,
    };
    if read::level(rows)? < level {
        commands.push(Command::SetLevel { level });
    }
    if is_new {
        commands.extend(initial_settings(config, rows, wall_ms)?);
    }
    Ok(commands)
}

/// Returns the commands that store the configured settings of a new cluster.
fn initial_settings(config: &Config, rows: &dyn Rows, wall_ms: i64) -> Result<Vec<Command>, RowsError> {
    let (set, cluster) = (settings::stored(rows)?, &config.cluster);
    let tls = (cluster.tls != TlsMode::Off).then(|| cluster.tls.to_string());
    let limit = cluster.max_retention.map(|limit| limit.to_string());
    let mut commands = Vec::new();
    for (key, value) in [(TLS_KEY, tls), (RETENTION_KEY, limit)] {
        if let Some(value) = value.filter(|_| !set.values.contains_key(key)) {
            let text = format!("{key}: {value} (configured for the new cluster)");
            let (after, event) = (
                set.version + commands.len() as u64,
                note("OPERATOR_CHANGE", &text, wall_ms),
            );
            commands.push(store(after, key, Some(value), event));
        }
    }
    let is_open = keys::policy(rows)?.unwrap_or_default().default == DefaultAccess::Full;
    if is_open && cluster.default_access == DefaultAccess::None {
        let (role, id) = (Role::Master, format!("m{}", config.id));
        let text = "client keys without grants have no access (configured for the new cluster)";
        commands.push(Command::ChangeKeys {
            by: Identity { role, id },
            change: KeyChange::Default(DefaultAccess::None),
            event: note("KEYS_CHANGED", text, wall_ms),
        });
    }
    commands.push(Command::Locks(LockCommand::Begin(cluster.locks)));
    // This comes last, because sessions can open after it.
    let keep_ms = cluster.trash.millis();
    commands.push(Command::BeginTrash { keep_ms });
    Ok(commands)
}
