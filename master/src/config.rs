//! A master's settings: a TOML file, then `GABION_MASTER_…`, then `--set`.
//!
//! Checked once, at start: [`Config::check`] refuses what could only fail later, and says which key is wrong. The
//! effective configuration is printed by `--print-config`, in the form the file has.

mod check;
mod tables;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use gabion_protocol::config::{self, Override, Size};
use gabion_protocol::error::{ErrorCode, WireError};
use gabion_protocol::http_port;
use gabion_protocol::ids::MasterId;
use gabion_protocol::keys::RootKey;
use gabion_status::HttpSettings;
use serde::{Deserialize, Serialize};

use gabion_raft::MasterNode;
use gabion_raft::root_keys::{RootFiles, RootsError};

pub(crate) use check::involves;
pub use tables::{
    BalanceSettings, ClusterSettings, EncryptedDisks, HealthSettings, InventorySettings, MemorySettings, RaftSettings,
    RepairSettings, Timing,
};

/// The prefix of environment variables that change settings.
pub const ENVIRONMENT_PREFIX: &str = "GABION_MASTER";

/// The variable that names the configuration file, if no flag does.
pub const FILE_VARIABLE: &str = "GABION_MASTER_CONFIG_FILE";

gabion_protocol::settings! {
    /// A master's settings.
    pub struct Config for a server {
        /// The master's id in the Raft group. You cannot reuse the id of a master that was removed or has lost its directory.
        id: u64,
        /// The directory in which the master stores its Raft log and metadata.
        dir: PathBuf,
        /// The `host:port` on which the master listens for other masters.
        raft_listen: String,
        /// The address that other masters use to reach this master.
        raft_advertise: Option<String> = None => otherwise("its address in `members`, or else `raft_listen`"),
        /// The `host:port` on which the master listens for clients and chunkservers.
        client_listen: String,
        /// The address that clients and chunkservers use to reach this master.
        client_advertise: Option<String> = None => otherwise("its address in `members`, or else `client_listen`"),
        /// The initial masters of a new cluster. Add one `[[members]]` table for each master, with its `id`, `raft` address and
        /// `client` address. Once the cluster exists, the list is only used to find masters that have new addresses, and for the
        /// finding `TOO_FEW_MASTERS`.
        members: Vec<Member> = Vec::new(),
        /// Start with an empty directory and wait to be added to an existing cluster.
        join: bool = false,
        /// Where the master records that it has been a member of its cluster. It then forms no new cluster if the masters' disks
        /// are not mounted. Choose a directory on the system disk, as the systemd service does.
        marker_dir: Option<PathBuf> = None => otherwise("the directory of `key_file`"),
        /// Disk space that the master reserves so that it can recover from a full disk. `0` disables the reserve.
        reserve: Option<Size> = None => otherwise("256 MiB, or an eighth of the disk if that is less"),
        /// The file with the old root key, while you replace the root key. It is accepted until you retire it.
        previous_key_file: Option<PathBuf> = None,
    }
    tables {
        cluster: ClusterSettings,
        timing: Timing,
        raft: RaftSettings,
        repair: RepairSettings,
        balance: BalanceSettings,
        inventory: InventorySettings,
        health: HealthSettings,
        memory: MemorySettings,
    }
    other {
        /// The keys in tables to which the file, the environment or a flag gives a value, even if that is the default. They are
        /// only reported, and never change what the master does.
        given: BTreeSet<String>,
        /// Whether a new cluster begins at the feature level of the previous release. Only tests set this, to practise upgrades.
        begins_at_previous_level: bool,
    }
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

impl Member {
    /// Returns its addresses as Raft records them.
    pub(crate) fn node(&self) -> MasterNode {
        MasterNode {
            raft_address: self.raft.clone(),
            client_address: self.client.clone(),
        }
    }
}

/// Returns the error for a configuration that cannot be used.
fn invalid(why: impl std::fmt::Display) -> WireError {
    WireError::new(ErrorCode::InvalidArgument, why.to_string().trim_end()).help(
        "see the configuration page of the manual for all settings; `gabion-master cluster new` generates working \
         configuration files",
    )
}

impl Config {
    /// Loads and checks the settings.
    ///
    /// # Errors
    /// [`ErrorCode::InvalidArgument`] names the key that is wrong.
    pub fn load(file: Option<&Path>, flags: &[Override]) -> Result<Self, WireError> {
        // The variable that names the file is not a setting.
        let variables = std::env::vars().filter(|(name, _)| name != FILE_VARIABLE);
        let mut overrides = config::from_environment(ENVIRONMENT_PREFIX, variables);
        overrides.extend_from_slice(flags);
        let mut config: Self = config::load(file, &overrides).map_err(invalid)?;
        config
            .check()
            .map_err(|why| invalid(format!("invalid configuration: {why}")))?;
        config.begins_at_previous_level = std::env::var_os("GABION_TEST_PREVIOUS_LEVEL").is_some();
        // A pipe cannot be read twice.
        let given: toml::Table = config::load(file.filter(|file| file.is_file()), &overrides).map_err(invalid)?;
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
            allows_http: self.allow_http,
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
