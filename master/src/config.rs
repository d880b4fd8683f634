//! A master's settings: a TOML file, then `GABION_MASTER_…`, then `--set`.
//!
//! Checked once, at start: [`Config::check`] refuses what could only fail later, and says which key is wrong. The
//! effective configuration is printed by `--print-config`, in the form the file has.

mod check;
mod tables;

use std::collections::BTreeSet;
use std::num::NonZeroU32;
use std::path::{Path, PathBuf};

use gabion_protocol::config::{self, ConfigError, Override, Size};
use gabion_protocol::http_port;
use gabion_protocol::ids::MasterId;
use gabion_protocol::keys::{KeyFileError, RootKey};
use gabion_status::HttpSettings;
use serde::{Deserialize, Serialize};

use gabion_raft::root_keys::{RootFiles, RootsError};

pub use check::CheckError;
pub use tables::{
    BalanceSettings, ClusterSettings, HealthSettings, InventorySettings, MemorySettings, RaftSettings, RepairSettings,
    Timing,
};

/// The prefix of environment variables that change settings.
pub const ENVIRONMENT_PREFIX: &str = "GABION_MASTER";

/// The variable that names the configuration file, if no flag does.
pub const FILE_VARIABLE: &str = "GABION_MASTER_CONFIG_FILE";

/// A master's settings.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    /// This master's id: never used before, never used again after its directory is lost.
    pub id: u64,
    /// Its directory, its own alone.
    pub dir: PathBuf,
    /// The root key; only masters hold it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key_file: Option<PathBuf>,
    /// The root key that is being replaced. It is accepted until an operator retires it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous_key_file: Option<PathBuf>,
    /// Runs without a key, on loopback only.
    #[serde(default)]
    pub insecure: bool,
    /// Where it listens to masters, `host:port`.
    pub raft_listen: String,
    /// Where masters reach it; by default what the member list says, else `raft_listen`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub raft_advertise: Option<String>,
    /// Where it listens to everyone else, `host:port`.
    pub client_listen: String,
    /// Where everyone else reaches it; by default what the member list says, else `client_listen`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_advertise: Option<String>,
    /// Where it answers HTTP, `host:port`; empty for nowhere. By default on loopback, see [`http_port`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub http: Option<String>,
    /// The token that HTTP clients must send.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub http_token_file: Option<PathBuf>,
    /// The certificate chain with which the HTTP port serves HTTPS.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub http_certificate: Option<PathBuf>,
    /// The private key of that certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub http_private_key: Option<PathBuf>,
    /// Space on its disk that is kept for the way out of a full one; by default 256 MiB, or an eighth of the disk if that
    /// is less.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reserve: Option<Size>,
    /// The most connections of clients that it accepts. By default this follows the machine's memory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_connections: Option<NonZeroU32>,
    /// Whether this is a new master that waits to be added to a running cluster.
    #[serde(default)]
    pub join: bool,
    /// What the cluster is created with. Afterwards, only an operator's command changes these values.
    #[serde(default)]
    pub cluster: ClusterSettings,
    /// Periods.
    #[serde(default)]
    pub timing: Timing,
    /// The log.
    #[serde(default)]
    pub raft: RaftSettings,
    /// Making lost replicas anew.
    #[serde(default)]
    pub repair: RepairSettings,
    /// Moving replicas from full chunkservers to emptier ones.
    #[serde(default)]
    pub balance: BalanceSettings,
    /// Comparing what chunkservers hold with what the masters know.
    #[serde(default)]
    pub inventory: InventorySettings,
    /// When the health checks find something.
    #[serde(default)]
    pub health: HealthSettings,
    /// Memory of RocksDB.
    #[serde(default)]
    pub memory: MemorySettings,
    /// The masters a new cluster begins with. Afterwards, the list only says where to look for the other masters.
    #[serde(default)]
    pub members: Vec<Member>,
    /// The keys in tables that the file, the environment or a flag gives a value, even if that is the default.
    #[serde(skip)]
    pub given: BTreeSet<String>,
}

/// A master of the static list.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Member {
    /// Its id.
    pub id: u64,
    /// Where masters reach it.
    pub raft: String,
    /// Where everyone else reaches it.
    pub client: String,
}
/// Why a master cannot start with these settings.
#[derive(Debug, thiserror::Error)]
pub enum SettingsError {
    /// They cannot be read.
    #[error(transparent)]
    Load(#[from] ConfigError),
    /// They make no sense.
    #[error("invalid configuration: {0}")]
    Check(#[from] CheckError),
    /// The key cannot be used.
    #[error(transparent)]
    Key(#[from] KeyFileError),
}

impl Config {
    /// Loads and checks the settings.
    ///
    /// # Errors
    /// [`SettingsError`] names the key that is wrong.
    pub fn load(file: Option<&Path>, flags: &[Override]) -> Result<Self, SettingsError> {
        // That one names the file, and is no setting in it.
        let variables = std::env::vars().filter(|(name, _)| name != FILE_VARIABLE);
        let mut overrides = config::from_environment(ENVIRONMENT_PREFIX, variables);
        overrides.extend_from_slice(flags);
        let mut config: Self = config::load(file, &overrides)?;
        config.check()?;
        // A pipe cannot be read twice.
        let given: toml::Table = config::load(file.filter(|file| file.is_file()), &overrides)?;
        for (name, table) in &given {
            let keys = table.as_table().into_iter().flat_map(toml::Table::keys);
            config.given.extend(keys.map(|key| format!("{name}.{key}")));
        }
        Ok(config)
    }

    /// This master's id.
    #[must_use]
    pub fn master_id(&self) -> MasterId {
        MasterId(self.id)
    }

    /// Reads the cluster's root keys.
    ///
    /// # Errors
    /// [`RootsError`] if a file cannot be read, is open to others, or does not hold a suitable root key.
    pub fn root_keys(&self) -> Result<RootFiles, RootsError> {
        match &self.key_file {
            Some(path) => RootFiles::load(path, self.previous_key_file.as_deref()),
            None => Ok(RootFiles::only(RootKey::insecure())),
        }
    }

    /// Returns the settings of its HTTP port.
    #[must_use]
    pub fn http_settings(&self) -> HttpSettings<'_> {
        HttpSettings {
            name: format!("m{}", self.id),
            http: self.http.as_deref(),
            token_file: self.http_token_file.as_deref(),
            certificate: self.http_certificate.as_deref(),
            private_key: self.http_private_key.as_deref(),
            default: http_port::of_server(&self.client_listen),
        }
    }

    fn listed(&self) -> Option<&Member> {
        self.members.iter().find(|member| member.id == self.id)
    }

    /// Where masters reach this one.
    #[must_use]
    pub fn raft_address(&self) -> &str {
        let listed = self.listed().map(|member| &member.raft);
        self.raft_advertise.as_ref().or(listed).unwrap_or(&self.raft_listen)
    }

    /// Where everyone else reaches this one.
    #[must_use]
    pub fn client_address(&self) -> &str {
        let listed = self.listed().map(|member| &member.client);
        self.client_advertise.as_ref().or(listed).unwrap_or(&self.client_listen)
    }

    /// Returns whether the repair budget of each chunkserver grows with its disks. Budgets that are set never change.
    pub(crate) fn repair_follows_disks(&self) -> bool {
        let (repair, default) = (&self.repair, RepairSettings::default());
        let is_given = self.given.contains("repair.source") || self.given.contains("repair.target");
        !is_given && (repair.source, repair.target) == (default.source, default.target)
    }

    /// Returns the repair budget of the whole cluster. Unless it is set, a large cluster is limited only by its servers' budgets.
    pub(crate) fn repair_budget(&self, is_large: bool) -> u64 {
        let is_set = self.given.contains("repair.cluster") || self.repair.cluster != RepairSettings::default().cluster;
        if is_large && !is_set {
            u64::MAX
        } else {
            self.repair.cluster.0
        }
    }

    /// Returns the size up to which the block cache grows on a machine with `memory_bytes`. A size that is set never changes.
    pub(crate) fn cache_max(&self, memory_bytes: u64) -> Size {
        let is_set = self.given.contains("memory.cache") || self.memory.cache != MemorySettings::default().cache;
        if is_set {
            self.memory.cache
        } else {
            Size(memory_bytes / 4)
        }
    }

    /// Returns the settings with which a new cluster begins.
    pub(crate) fn cluster_settings(&self) -> gabion_state::Settings {
        gabion_state::Settings {
            replicas: self.cluster.replicas,
            chunk_bytes: self.cluster.chunk_size.0,
            session_ms: self.timing.session.millis(),
            upload_lease_ms: self.timing.upload_lease.millis(),
            token_ms: self.timing.token.millis(),
        }
    }
}

#[cfg(test)]
#[path = "config_tests.rs"]
mod tests;
