//! A chunkserver's settings: a TOML file, then `GABION_CHUNKSERVER_…`, then `--set`.
//!
//! Checked once, at start: [`Config::check`] refuses what could only fail later, and says which key is wrong.

use std::collections::BTreeMap;
use std::net::{IpAddr, ToSocketAddrs as _};
use std::path::{Path, PathBuf};

use gabion_protocol::config::{self, ConfigError, Override, Size, Span};
use gabion_protocol::keys::{Identity, KeyFile, KeyFileError, KeyOwner, Role};
use gabion_protocol::net::names_loopback;
use gabion_protocol::{StorageClass, http_port};
use gabion_status::HttpSettings;

use crate::storage;

/// The prefix of environment variables that change settings.
pub const ENVIRONMENT_PREFIX: &str = "GABION_CHUNKSERVER";

const DAY_MS: u64 = 24 * 60 * 60 * 1000;

gabion_protocol::settings! {
    /// A chunkserver's settings.
    pub struct Config for a server {
        /// The chunkserver's name. It must match the name that its key was issued for.
        name: String,
        /// The data directories, one per disk.
        dirs: Vec<PathBuf>,
        /// The directories in `dirs` that count as SSDs, whatever the kernel reports. Virtual disks and RAID controllers often claim
        /// to rotate.
        ssd_dirs: Vec<PathBuf> = Vec::new(),
        /// The directories in `dirs` that count as hard disks, whatever the kernel reports.
        hdd_dirs: Vec<PathBuf> = Vec::new(),
        /// Do not warn if several directories in `dirs` are on the same file system, or if another chunkserver uses the same disk.
        /// This changes neither where replicas go, nor how space is counted.
        allow_shared_disks: bool = false,
        /// The `host:port` on which the chunkserver listens.
        listen: String,
        /// The address that clients and other servers use to reach this chunkserver.
        advertise: Option<String> = None => otherwise("same as `listen`"),
        /// The client addresses of the masters.
        masters: Vec<String>,
        /// The name of the chunkserver's rack or other failure domain. The replicas of a chunk are placed in at least two racks
        /// whenever two have room. Names must match exactly, including letter case and spaces. All servers without a name count as
        /// one rack. If the cluster has only one rack, and some machine runs several chunkservers, each machine counts as a rack.
        rack: String = String::new(),
        /// Space on each disk that is never used for chunks. Half of it, up to 128 MiB, is held in a reserve file, so that deletions
        /// still work if another program fills the disk.
        reserve: Option<Size> = None => otherwise("1 GiB, or 5 % of the disk if that is less"),
        /// Bypass the page cache when writing, if the file system allows that.
        direct_io: bool = true,
        /// The memory for buffering data that has not been written to disk yet.
        write_memory: Option<Size> = None
            => otherwise("32 MiB for each disk, up to an eighth of the memory, but at least 64 MiB")
                .within(Size(4 << 20), Size(16 << 30)),
        // Latent errors are then found while the other replicas still exist, and a disk of 4 TB is read at 4 MB/s.
        /// How often each replica is scrubbed, that is, read from disk and verified against its checksums.
        scrub_period: Span = Span::from_millis(14 * DAY_MS) => within(Span::from_millis(1_000), Span::from_millis(400 * DAY_MS)),
        // This is a fifth of what a spinning disk can read.
        /// The maximum number of bytes per second that the scrub reads from each disk.
        scrub_rate: Size = Size(32 << 20) => within(Size(64 << 10), Size(16 << 30)),
    }
}

/// Returns 32 MiB for each of the `disks`, but at least 64 MiB, and at most an eighth of the machine's `memory_bytes`.
fn default_write_memory(disks: usize, memory_bytes: u64) -> Size {
    let for_disks = (disks as u64).saturating_mul(32 << 20);
    Size(for_disks.min(memory_bytes / 8).clamp(64 << 20, 16 << 30))
}

/// Why a chunkserver cannot start with these settings.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SettingsError {
    /// They cannot be read.
    #[error(transparent)]
    Load(#[from] ConfigError),
    /// They make no sense.
    #[error("invalid configuration: {key} {why}")]
    Check {
        /// Which setting.
        key: &'static str,
        /// What is wrong with it, and what would be right.
        why: String,
    },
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
        let mut overrides = config::from_environment(ENVIRONMENT_PREFIX, std::env::vars());
        overrides.extend_from_slice(flags);
        let mut config: Self = config::load(file, &overrides)?;
        config.write_memory = Some(config.write_memory());
        config.check()?;
        Ok(config)
    }

    /// Returns the memory for write streams. By default it grows with the number of disks, which all write at the same time.
    #[must_use]
    pub fn write_memory(&self) -> Size {
        let default = || default_write_memory(self.dirs.len(), gabion_protocol::machine::memory_bytes());
        self.write_memory.unwrap_or_else(default)
    }

    /// Returns the directories whose storage class is configured.
    pub(crate) fn classes(&self) -> BTreeMap<PathBuf, StorageClass> {
        let ssds = self.ssd_dirs.iter().map(|dir| (dir.clone(), StorageClass::Ssd));
        ssds.chain(self.hdd_dirs.iter().map(|dir| (dir.clone(), StorageClass::Hdd)))
            .collect()
    }

    /// Who this server is.
    #[must_use]
    pub fn identity(&self) -> Identity {
        Identity {
            role: Role::Chunkserver,
            id: self.name.clone(),
        }
    }

    /// Its key.
    ///
    /// # Errors
    /// [`KeyFileError`] if the file cannot be read, is open to others, or holds another key.
    pub fn key(&self) -> Result<KeyFile, KeyFileError> {
        match &self.key_file {
            Some(path) => KeyFile::load_for(path, &KeyOwner::One(self.identity())),
            None => Ok(KeyFile::insecure_root().issue(self.identity())),
        }
    }

    /// Where others reach it.
    #[must_use]
    pub fn address(&self) -> &str {
        self.advertise.as_ref().unwrap_or(&self.listen)
    }

    /// Returns the settings of its HTTP port.
    #[must_use]
    pub fn http_settings(&self) -> HttpSettings<'_> {
        HttpSettings {
            name: self.name.clone(),
            http: self.http.as_deref(),
            token_file: self.http_token_file.as_deref(),
            certificate: self.http_certificate.as_deref(),
            private_key: self.http_private_key.as_deref(),
            allows_http: self.allow_http,
            default: http_port::of_server(&self.listen),
        }
    }

    /// Checks what types cannot.
    ///
    /// # Errors
    /// [`SettingsError::Check`] for the first setting that cannot be.
    pub fn check(&self) -> Result<(), SettingsError> {
        if !gabion_protocol::keys::is_key_name(&self.name) {
            return wrong(
                "name",
                "must consist of 1 to 64 letters, digits, dots, dashes or underscores",
            );
        }
        if self.dirs.is_empty() {
            return wrong("dirs", "is empty; list one directory for each disk");
        }
        for dir in &self.dirs {
            // Directories that exist are meant, however odd their names are.
            let existing = dir.ancestors().find(|above| above.exists());
            let missing = existing.and_then(|above| dir.strip_prefix(above).ok()).unwrap_or(dir);
            if let Some(why) = gabion_protocol::setup::why_not_one_directory(&missing.to_string_lossy()) {
                let example = r#"["/disk1/gabion", "/disk2/gabion"]"#;
                return wrong(
                    "dirs",
                    format!("lists {dir:?}, which {why}; name each directory, as in {example}"),
                );
            }
        }
        if (1..self.dirs.len()).any(|i| self.dirs[..i].contains(&self.dirs[i])) {
            return wrong("dirs", "lists the same directory twice");
        }
        if let Some((inner, outer)) = storage::nested_in_own_files(&self.dirs) {
            let (inner, outer) = (inner.display(), outer.display());
            let why = format!(
                "lists {inner}, which is reserved for the internal files of the data directory {outer}; choose another \
                 directory"
            );
            return wrong("dirs", why);
        }
        match (&self.key_file, self.insecure) {
            (None, false) => {
                let why = "is not set; issue a key with `gabion-master keys issue`, or set `insecure = true` to run \
                    without a key on a loopback address";
                return wrong("key_file", why);
            }
            (Some(_), true) => {
                return wrong(
                    "insecure",
                    "cannot be combined with `key_file`; remove one of the two settings",
                );
            }
            (None, true) if !is_loopback(&self.listen) => {
                let why = "must be a loopback address when `insecure = true`; to listen on another address, remove \
                    the `insecure` setting and set `key_file`";
                return wrong("listen", why);
            }
            (None, true) | (Some(_), false) => {}
        }
        self.check_classes()?;
        self.check_addresses()?;
        let ranges = self.check_each_range();
        ranges.or_else(|error| wrong(error.key, format!("must be {}, but is {}", error.range, error.value)))
    }

    /// Returns a warning if the advertised address is a loopback address although a master seems to be on another machine.
    /// No name is resolved.
    #[must_use]
    pub fn loopback_warning(&self) -> Option<String> {
        let remote = self.masters.iter().find(|master| !names_loopback(master))?;
        names_loopback(self.address()).then(|| {
            format!(
                "this chunkserver advertises the loopback address {}, but the master {remote} appears to be on \
                 another machine; set `advertise` to this machine's host name and port, or clients on other machines \
                 will not be able to connect",
                self.address()
            )
        })
    }

    fn check_classes(&self) -> Result<(), SettingsError> {
        for (key, listed) in [("ssd_dirs", &self.ssd_dirs), ("hdd_dirs", &self.hdd_dirs)] {
            if let Some(dir) = listed.iter().find(|dir| !self.dirs.contains(dir)) {
                return wrong(
                    key,
                    format!("lists {dir:?}, which is not in `dirs`; list it there too, with the same spelling"),
                );
            }
        }
        match self.ssd_dirs.iter().find(|dir| self.hdd_dirs.contains(dir)) {
            Some(dir) => wrong(
                "ssd_dirs",
                format!("lists {dir:?}, which is also in `hdd_dirs`; remove it from one of them"),
            ),
            None => Ok(()),
        }
    }

    fn check_addresses(&self) -> Result<(), SettingsError> {
        if port_of(&self.listen).is_none() {
            return wrong(
                "listen",
                format!("must have the form host:port, but is {:?}", self.listen),
            );
        }
        if port_of(self.address()).is_none_or(|port| port == 0) {
            let why = format!(
                "must have the form host:port with a port from 1 to 65535, but is {:?}",
                self.address()
            );
            return wrong("advertise", why);
        }
        if host_of(self.address())
            .parse()
            .is_ok_and(|ip: IpAddr| ip.is_unspecified())
        {
            let address = self.address();
            let why = format!(
                "must not be the wildcard address {address:?}, because other machines cannot connect to it; set \
                 `advertise` to this machine's host name and port"
            );
            return wrong("advertise", why);
        }
        if self.masters.is_empty() || self.masters.len() > 32 {
            return wrong("masters", "must list the client addresses of 1 to 32 masters");
        }
        for address in &self.masters {
            if let Some((scheme, _)) = address.split_once("://") {
                let why = format!("contains {address:?}, which must have the form host:port; remove \"{scheme}://\"");
                return wrong("masters", why);
            }
        }
        let is_wrong = |address: &&String| port_of(address).is_none_or(|port| port == 0);
        match self.masters.iter().find(is_wrong) {
            Some(address) => wrong(
                "masters",
                format!("contains {address:?}, which does not have the form host:port"),
            ),
            None => Ok(()),
        }
    }
}

fn wrong(key: &'static str, why: impl Into<String>) -> Result<(), SettingsError> {
    let why = why.into();
    Err(SettingsError::Check { key, why })
}

fn port_of(address: &str) -> Option<u16> {
    let (host, port) = address.rsplit_once(':')?;
    if host.is_empty() { None } else { port.parse().ok() }
}

fn host_of(address: &str) -> &str {
    let host = address.rsplit_once(':').map_or("", |(host, _)| host);
    host.trim_matches(['[', ']'])
}

fn is_loopback(address: &str) -> bool {
    address
        .to_socket_addrs()
        .is_ok_and(|mut addresses| addresses.len() > 0 && addresses.all(|address| address.ip().is_loopback()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config() -> Config {
        let text =
            "name = 'c1'\ndirs = ['/d']\ninsecure = true\nlisten = '127.0.0.1:7201'\nmasters = ['127.0.0.1:7001']";
        toml::from_str(text).unwrap()
    }

    #[test]
    fn write_memory_follows_the_disks_and_the_machine() {
        let mib = |(disks, machine_mib): (usize, u64)| default_write_memory(disks, machine_mib << 20).0 >> 20;
        assert_eq!(
            [(1, 8192), (2, 8192), (12, 8192), (12, 1024), (12, 128)].map(mib),
            [64, 64, 384, 128, 64]
        );
    }

    #[test]
    fn a_printed_configuration_loads_again() {
        let text = toml::to_string(&config()).unwrap();
        assert_eq!(toml::from_str::<Config>(&text).unwrap(), config());
        assert!(config().check().is_ok());
    }

    #[test]
    fn a_loopback_address_is_questioned_only_beside_a_remote_master() {
        let mut config = config();
        config.masters.push("LOCALHOST:7002".into());
        assert_eq!(config.loopback_warning(), None);
        config.masters.push("m3.example.net:7001".into());
        assert!(config.loopback_warning().unwrap().contains("m3.example.net"));
        config.advertise = Some("c1.example.net:7201".into());
        assert_eq!(config.loopback_warning(), None);
    }

    #[test]
    fn what_cannot_be_is_named() {
        let wrong = |change: fn(&mut Config)| {
            let mut config = config();
            change(&mut config);
            match config.check().unwrap_err() {
                SettingsError::Check { key, .. } => key,
                other => panic!("{other}"),
            }
        };
        assert_eq!(wrong(|c| c.name = "a/b".into()), "name");
        assert_eq!(wrong(|c| c.dirs.clear()), "dirs");
        assert_eq!(wrong(|c| c.dirs.push("/a,/b".into())), "dirs");
        assert_eq!(wrong(|c| c.dirs.push("/disk{1...4}".into())), "dirs");
        assert_eq!(wrong(|c| c.dirs.push("/d".into())), "dirs");
        assert_eq!(wrong(|c| c.dirs.push("/d/".into())), "dirs");
        assert_eq!(wrong(|c| c.dirs.push("/d/data".into())), "dirs");
        assert_eq!(wrong(|c| c.dirs.insert(0, "/d/log/x".into())), "dirs");
        assert_eq!(wrong(|c| c.insecure = false), "key_file");
        assert_eq!(wrong(|c| c.key_file = Some("/k".into())), "insecure");
        assert_eq!(wrong(|c| c.listen = "0.0.0.0:1".into()), "listen");
        assert_eq!(wrong(|c| c.listen = "nohost".into()), "listen");
        assert_eq!(wrong(|c| c.advertise = Some("[::]:5".into())), "advertise");
        assert_eq!(wrong(|c| c.scrub_period = Span::from_millis(10)), "scrub_period");
        assert_eq!(wrong(|c| c.hdd_dirs = vec!["/elsewhere".into()]), "hdd_dirs");
        assert_eq!(
            wrong(|c| (c.ssd_dirs, c.hdd_dirs) = (c.dirs.clone(), c.dirs.clone())),
            "ssd_dirs"
        );
        assert_eq!(wrong(|c| c.scrub_rate = Size(0)), "scrub_rate");
        assert_eq!(wrong(|c| c.masters.clear()), "masters");
        assert_eq!(wrong(|c| c.masters.push("m".into())), "masters");
    }
}
