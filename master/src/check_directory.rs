//! The part of `--check-config` that compares a configuration with the cluster in the master's directory.

use std::collections::BTreeMap;

use gabion_protocol::ids::MasterId;

use crate::config::Config;
use crate::settings::{ClusterState, Survey, member_warnings};
use gabion_raft::directory::has_identity;
use gabion_raft::inspect::inspect;
use gabion_raft::root_keys::Keyring;
use gabion_state::rows::Batch;
use gabion_state::{Command, LogAt};

/// How often the directory is read. A running master may replace one of its files during an attempt.
const ATTEMPTS: usize = 3;

/// Returns a warning for everything in `config` that has no effect on the existing cluster. It does not change the directory.
pub(crate) fn warnings(config: &Config, keyring: &Keyring) -> Vec<String> {
    let compared = (1..ATTEMPTS).fold(compare(config), |last, _| last.or_else(|_| compare(config)));
    let mut warnings = compared.unwrap_or_else(|error| {
        let dir = config.dir.display();
        vec![format!(
            "cannot compare the configuration with the cluster's settings, because {dir} cannot be read: {error:#}"
        )]
    });
    if has_identity(&config.dir) {
        warnings.extend(keyring.files().warning(keyring.oldest()));
    }
    warnings
}

fn compare(config: &Config) -> anyhow::Result<Vec<String>> {
    let affects_settings = |command: &[u8]| {
        use Command::{BeginTrash, Bootstrap, ChangeSetting, SetLevel};
        matches!(
            Command::decode(command),
            Ok(Bootstrap(_) | SetLevel { .. } | BeginTrash { .. } | ChangeSetting { .. })
        )
    };
    let Some(directory) = inspect(&config.dir, affects_settings)? else {
        return Ok(Vec::new());
    };
    // Settings depend neither on other commands nor on their position in the log.
    let at = LogAt {
        index: 0,
        term: 0,
        leader: MasterId(config.id),
    };
    let mut rows = Batch::new(&directory.rows);
    for command in &directory.commands {
        gabion_state::apply_bytes(&mut rows, at, command)?;
    }
    let mut warnings = member_warnings(config, &directory.members);
    if let Some(cluster) = ClusterState::read(&rows)? {
        warnings.extend(Survey::new(config, BTreeMap::new(), cluster).list(None).warnings);
    }
    Ok(warnings)
}
