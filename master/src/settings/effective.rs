//! Combines a master's configuration with the settings that the cluster has stored.

use gabion_protocol::config::{Size, Span};
use gabion_protocol::ids::Timeline;
use gabion_protocol::locks::LockScope;
use gabion_protocol::messages::master::DefaultAccess;
use gabion_protocol::tls::{TlsMode, TlsSetting};

use super::table::{LOCKS_KEY, TLS_KEY};
use super::values::with_values;
use crate::config::Config;
use gabion_state::access::keys;
use gabion_state::key::{self, FileDefaults, InitialLockScopeKey, OperatorSettings};
use gabion_state::rows::{Rows, RowsError};
use gabion_state::{Settings, read, settings};

/// What the rows of a cluster say about its settings.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ClusterState {
    /// The periods that the cluster was created with.
    pub(super) periods: Settings,
    /// The defaults for files that the cluster was created with.
    pub(super) created: FileDefaults,
    /// The scope of file locks that the cluster was created with; `None` if it began below feature level 3.
    pub(super) created_locks: Option<LockScope>,
    /// What operators have set since.
    pub(crate) set: OperatorSettings,
    pub(super) default_access: DefaultAccess,
    pub(super) timeline: Timeline,
}

impl ClusterState {
    /// Reads the state from `rows`. Returns `None` if the creation of the cluster is not complete there.
    pub(crate) fn read(rows: &dyn Rows) -> Result<Option<Self>, RowsError> {
        let (Some(cluster), Some(_)) = (read::cluster(rows)?, read::trash_terms(rows)?) else {
            return Ok(None);
        };
        let set = settings::stored(rows)?;
        Ok(Some(Self {
            periods: cluster.settings,
            created: set.initial.unwrap_or(settings::file_defaults(rows)?),
            created_locks: key::get(rows, &InitialLockScopeKey)?.map(|initial| initial.0),
            set,
            timeline: cluster.timeline,
            default_access: keys::policy(rows)?.unwrap_or_default().default,
        }))
    }

    /// Returns where file locks apply; `None` in an upgraded cluster whose operator has not chosen yet.
    pub(crate) fn chosen_locks(&self) -> Option<LockScope> {
        match self.set.values.get(LOCKS_KEY) {
            Some(scope) if *scope == LockScope::Local.to_string() => Some(LockScope::Local),
            Some(_) => Some(LockScope::Cluster),
            None => self.created_locks,
        }
    }

    /// Returns where the file locks of new mounts apply.
    pub(crate) fn locks(&self) -> LockScope {
        self.chosen_locks().unwrap_or(LockScope::Cluster)
    }

    /// Returns the TLS mode. A mode that only a newer program knows counts as the strictest.
    pub(crate) fn tls(&self) -> TlsSetting {
        let stored = self.set.values.get(TLS_KEY);
        TlsSetting {
            mode: stored.map_or(TlsMode::Off, |mode| mode.parse().unwrap_or(TlsMode::Require)),
            timeline: self.timeline,
            version: stored.map_or(0, |_| self.set.version),
        }
    }
}

/// Returns the settings in effect on a master that was started with `file`.
pub(crate) fn effective(file: &Config, cluster: &ClusterState) -> Config {
    let mut config = file.clone();
    config.cluster.replicas = cluster.created.replicas;
    config.cluster.chunk_size = Size(cluster.created.chunk_bytes);
    config.cluster.trash = Span::from_millis(cluster.created.trash_ms);
    config.cluster.max_retention = None;
    config.cluster.default_access = cluster.default_access;
    config.cluster.tls = cluster.tls().mode;
    config.cluster.locks = cluster.locks();
    config.timing.session = Span::from_millis(cluster.periods.session_ms);
    config.timing.token = Span::from_millis(cluster.periods.token_ms);
    config.timing.upload_lease = Span::from_millis(cluster.periods.upload_lease_ms);
    with_values(&config, &cluster.set.values)
}
