//! Where the masters are and who we are: given by the program, the environment, or a file; the first found wins.

use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::time::Duration;

use gabion_protocol::config::{self, Size, Span};
use gabion_protocol::ids::ClusterId;
use gabion_protocol::keys::{Identity, KeyFile, KeyFileError, KeyOwner, Role};
use gabion_protocol::net::TlsPolicy;
use gabion_protocol::tls::TlsSetting;
use gabion_protocol::{ErrorCode, WireError};
use serde::Deserialize;

use crate::Error;

/// How long an operation goes on trying while the cluster cannot serve it. The time starts again whenever the leader reports that
/// it is only overloaded.
const WAIT: Duration = Duration::from_secs(30);

/// How long a chunkserver may take to answer a probe. One that is only busy answers, because probes touch no disk.
/// Together with the longest hedge delay ([`crate::policy::latency::HEDGE_DELAY_MAX`]), a writer has left a silent
/// chunkserver within 1.5 s.
pub(crate) const DEFAULT_STALL_TIMEOUT: Duration = Duration::from_millis(700);

/// The stall timeouts that users may set. A healthy chunkserver often misses a shorter one. A longer one would have no
/// effect, because a connection that accepts no data for 30 seconds is closed.
const STALL_TIMEOUTS: RangeInclusive<Duration> = Duration::from_millis(100)..=Duration::from_secs(30);

/// Reads of one download in flight, of 1 MiB each. Eight cover a round trip of 6 ms at 10 Gbit/s. On one machine,
/// there is no difference between four and sixteen.
const READS_IN_FLIGHT: usize = 8;

/// Most bytes that all readers and writers of a client hold.
///
/// A file written through a pipe keeps up to two chunks of 64 MiB until they are sealed. So four of them at a time are written as
/// if each were alone, and eight with whole chunks; a hundred make do with chunks of some 6 MiB.
const MEMORY_BYTES_MAX: u64 = 512 << 20;

/// A smaller cache could not hold a single chunk. Such a size probably lacks its unit.
const DISK_CACHE_BYTES_MIN: u64 = 64 << 20;

/// What a client needs to know.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Config {
    /// Client addresses of masters, `host:port`. One that is up is enough: it names the others.
    pub masters: Vec<String>,
    /// Who we are. A root key is refused: it belongs on masters only.
    pub key: KeyFile,
    /// How long an operation goes on trying while the cluster cannot serve it.
    pub wait: Duration,
    /// How long a chunkserver may take to show that it is alive before a write continues without it. The range is 100 ms to
    /// 30 s, and any other value counts as the nearest limit.
    pub stall_timeout: Duration,
    /// Chunks of one upload in flight at a time. The client raises this to at most eight if that is needed to fill the link.
    pub chunks_in_flight: usize,
    /// Reads of one download in flight at a time. The client uses up to twice as many on a fast link, and eight times on a long one.
    pub reads_in_flight: usize,
    /// Most bytes that all readers and writers of a [`crate::Client`] and its clones hold together: what is read ahead, and what
    /// is kept until a chunk is sealed. Each may hold 1 MiB in any case, so that none waits for ever. With many writers at a time
    /// it makes their chunks shorter.
    pub memory_bytes_max: u64,
    /// Most bytes per second of files that all transfers of a [`crate::Client`] and its clones move together, in both
    /// directions; 0 for no limit.
    pub bandwidth: u64,
    /// Whether the client insists on TLS.
    pub tls: ClientTls,
    /// Whether an operator key can access files while a restore of the masters has suspended all other access. Never set this
    /// in a program that serves files to others, because the restore may have undone changes that closed access.
    pub is_recovery_tool: bool,
    /// The permission bits that new files, directories and copies do not get, unless you choose their mode or a default ACL applies.
    /// The default is `0o022`.
    pub umask: u32,
    /// Whether files that this client replaces or truncates are deleted permanently, where its key may bypass the trash.
    pub bypasses_trash: bool,
    /// Where to keep the data that is read, so that it crosses the network only once.
    pub disk_cache: Option<DiskCacheConfig>,
    /// The file that [`Self::key`] was read from, if that is known.
    pub(crate) key_file: Option<PathBuf>,
}

/// The place and the size of a [`crate::DiskCache`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct DiskCacheConfig {
    /// A directory on a local disk. Each user's cache is a private subdirectory of it.
    pub directory: PathBuf,
    /// The most space that the cache takes.
    pub bytes_max: u64,
}

impl DiskCacheConfig {
    /// Describes a cache of `bytes_max` in `directory`, which should be an absolute path.
    #[must_use]
    pub fn new(directory: impl Into<PathBuf>, bytes_max: u64) -> Self {
        let directory = directory.into();
        Self { directory, bytes_max }
    }

    /// Does what [`Self::new`] does with values that a user has given. A size of 0 means no cache.
    ///
    /// # Errors
    /// The reason why the values are invalid.
    pub fn checked(directory: PathBuf, bytes_max: Option<u64>) -> Result<Option<Self>, &'static str> {
        match bytes_max {
            Some(0) => Ok(None),
            _ if !directory.is_absolute() => Err("the disk cache's directory must be an absolute path"),
            Some(bytes @ DISK_CACHE_BYTES_MIN..) => Ok(Some(Self::new(directory, bytes))),
            None => Err("the disk cache needs a size, but none is set"),
            Some(_) => Err("the disk cache needs a size of at least 64MiB, or 0 to turn it off"),
        }
    }

    fn find(variable: impl Fn(&str) -> Option<String>, file: DiskCacheSection) -> Result<Option<Self>, Error> {
        let help = "set GABION_DISK_CACHE to a directory and GABION_DISK_CACHE_SIZE to a size such as 100GiB, \
                    or set `directory` and `size` under [disk_cache] in the configuration file";
        let named = variable("GABION_DISK_CACHE").map(|text| PathBuf::from(text.trim_end_matches('\r')));
        let Some(directory) = named.or(file.directory) else {
            return Ok(None);
        };
        let size = variable("GABION_DISK_CACHE_SIZE")
            .map(|text| text.trim().parse::<Size>())
            .transpose();
        let size = size.map_err(|why| missing(&format!("GABION_DISK_CACHE_SIZE: {why}"), help))?;
        Self::checked(directory, size.or(file.size).map(|size| size.0)).map_err(|why| missing(why, help))
    }
}

/// When a client encrypts its connections.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize, derive_more::Display)]
#[display(rename_all = "lowercase")]
#[serde(try_from = "String")]
#[non_exhaustive]
pub enum ClientTls {
    /// Until the client knows the cluster's TLS mode, and then as the mode says.
    #[default]
    Auto,
    /// Always. The client sends nothing without TLS, and fails if a server does not support it.
    Require,
}

impl ClientTls {
    pub(crate) fn policy(self) -> TlsPolicy {
        match self {
            Self::Auto => TlsPolicy::starting_with(TlsSetting::UNSET),
            Self::Require => TlsPolicy::insisting(),
        }
    }
}

impl std::str::FromStr for ClientTls {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        [Self::Auto, Self::Require]
            .into_iter()
            .find(|tls| tls.to_string().eq_ignore_ascii_case(text.trim()))
            .ok_or_else(|| "a client's TLS setting must be auto or require".to_owned())
    }
}

impl TryFrom<String> for ClientTls {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

/// Settings a program was given by its user; they win over environment and files.
#[derive(Debug, Clone, Default)]
pub struct Settings {
    /// Client addresses of masters.
    pub masters: Option<Vec<String>>,
    /// The key file.
    pub key_file: Option<PathBuf>,
    /// How long to go on trying.
    pub wait: Option<Duration>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    masters: Option<Vec<String>>,
    key_file: Option<PathBuf>,
    cluster: Option<String>,
    wait: Option<Span>,
    stall_timeout: Option<Span>,
    memory: Option<Size>,
    tls: Option<ClientTls>,
    /// The cluster runs without keys, on loopback.
    #[serde(default)]
    insecure: bool,
    #[serde(default)]
    disk_cache: DiskCacheSection,
}

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct DiskCacheSection {
    directory: Option<PathBuf>,
    size: Option<Size>,
}

impl Config {
    /// Returns a configuration with these masters and this key, and defaults for the rest.
    #[must_use]
    pub fn new(masters: Vec<String>, key: KeyFile) -> Self {
        Self {
            masters,
            key,
            wait: WAIT,
            stall_timeout: DEFAULT_STALL_TIMEOUT,
            chunks_in_flight: 2,
            reads_in_flight: READS_IN_FLIGHT,
            memory_bytes_max: MEMORY_BYTES_MAX,
            bandwidth: 0,
            tls: ClientTls::Auto,
            is_recovery_tool: false,
            umask: gabion_protocol::permissions::USUAL_UMASK,
            bypasses_trash: false,
            disk_cache: None,
            key_file: None,
        }
    }

    /// Sets [`Self::umask`] to the one that this process has now. Use it in programs that store files for the user who runs them.
    #[must_use]
    pub fn with_process_umask(mut self) -> Self {
        self.umask = super::umask::process_umask();
        self
    }

    /// Sets [`Self::is_recovery_tool`].
    #[must_use]
    pub fn for_recovery_tool(mut self) -> Self {
        self.is_recovery_tool = true;
        self
    }

    /// Says that the masters belong to `cluster`. If the key is from another one, the client connects as a guest. That works once a
    /// mirror has taken the key over.
    ///
    /// # Errors
    /// [`ErrorCode::WrongCluster`] for an operator key of another cluster.
    pub fn for_cluster(mut self, cluster: ClusterId) -> Result<Self, Error> {
        self.key = self.key.for_cluster(cluster).ok_or_else(|| {
            let message = format!("the key for {} belongs to cluster {}, and cannot work in cluster {cluster}", self.key.holder, self.key.cluster);
            WireError::new(ErrorCode::WrongCluster, message)
                .help("only client keys are taken over; use a key of that cluster, or remove GABION_CLUSTER and the setting `cluster`")
        })?;
        Ok(self)
    }

    /// Sets whether the client insists on TLS. `None` keeps what the environment or the file says.
    #[must_use]
    pub fn with_tls(mut self, tls: Option<ClientTls>) -> Self {
        self.tls = tls.unwrap_or(self.tls);
        self
    }

    /// Limits all uploads and downloads of a [`crate::Client`] and its clones together to so many bytes per second; 0
    /// removes the limit. They take turns, packet by packet of up to 1 MiB, and a client that was idle may send one
    /// packet at once.
    #[must_use]
    pub fn with_bandwidth(mut self, bytes_per_second: u64) -> Self {
        self.bandwidth = bytes_per_second;
        self
    }

    /// Returns the configuration from the environment (`GABION_MASTERS`, `GABION_KEY_FILE`, `GABION_CLUSTER`,
    /// `GABION_WAIT`, `GABION_STALL_TIMEOUT`, `GABION_TLS`, `GABION_DISK_CACHE` and `GABION_DISK_CACHE_SIZE`) and, for what is not set
    /// there, from the first of these files that exists:
    /// `~/.config/gabion/config.toml`, `/etc/gabion/client.toml`. A variable that is set to nothing counts as unset.
    ///
    /// # Errors
    /// [`ErrorCode::InvalidArgument`] if masters or key file are not set, or something is malformed, and
    /// [`ErrorCode::WrongKey`] if the key file holds no key or others may read it. The error says where to set it.
    pub fn discover() -> Result<Self, Error> {
        Self::with_settings(Settings::default())
    }

    /// Returns the configuration as [`Config::discover`] does, but what `settings` have wins.
    ///
    /// # Errors
    /// As [`Config::discover`].
    pub fn with_settings(settings: Settings) -> Result<Self, Error> {
        Self::from_env(settings, None)
    }

    /// Returns the file that [`Self::key`] was read from, if it came from one.
    #[must_use]
    pub fn key_file(&self) -> Option<&Path> {
        self.key_file.as_deref()
    }

    /// Does what [`Self::with_settings`] does. If `key` is given, no key file is read.
    pub(crate) fn from_env(settings: Settings, key: Option<KeyFile>) -> Result<Self, Error> {
        Self::find(settings, key, variable, &default_files())
    }

    /// Does what [`Self::with_settings`] does, but touches only the files that `check` accepts. A configuration file that it refuses
    /// counts as missing.
    ///
    /// # Errors
    /// As [`Config::discover`], and the error of `check` for the key file.
    #[doc(hidden)]
    pub fn with_checked_files<E: From<Error>>(
        settings: Settings,
        check: impl Fn(&Path) -> Result<(), E>,
    ) -> Result<Self, E> {
        let mut files = default_files();
        files.retain(|file| check(file).is_ok());
        if let Some(key_file) = choose_key_file(settings.key_file.clone(), variable, read_first(&files)?.key_file) {
            check(&key_file)?;
        }
        Ok(Self::find(settings, None, variable, &files)?)
    }

    /// Returns the configuration that `settings` describe alone.
    pub(crate) fn of_settings(settings: Settings, key: Option<KeyFile>) -> Result<Self, Error> {
        Self::find(settings, key, |_| None, &[])
    }

    fn find(
        settings: Settings,
        key: Option<KeyFile>,
        variable: impl Fn(&str) -> Option<String>,
        files: &[PathBuf],
    ) -> Result<Self, Error> {
        let file = read_first(files)?;
        let variable = |name: &str| variable(name).filter(|value| !value.is_empty());
        let masters = settings
            .masters
            .or_else(|| Some(split_list(&variable("GABION_MASTERS")?)))
            .or(file.masters)
            .filter(|masters| !masters.is_empty())
            .ok_or_else(|| {
                missing(
                    "no masters are configured",
                    "set `GABION_MASTERS=host:port,host:port`, or pass --masters",
                )
            })?;
        for address in &masters {
            if let Some((scheme, _)) = address.split_once("://") {
                return Err(missing(
                    &format!("{address:?} is not an address of the form host:port"),
                    &format!("remove \"{scheme}://\" from the address"),
                ));
            }
        }
        if let Some(wrong) = masters.iter().find(|address| !is_address(address)) {
            return Err(missing(
                &format!("{wrong:?} is not an address of the form host:port"),
                "list the masters as `host:port`, separated by commas; write an IPv6 address as `[address]:port`",
            ));
        }
        let key_file = choose_key_file(settings.key_file, variable, file.key_file).filter(|_| key.is_none());
        let key = match (key, &key_file) {
            (Some(key), _) => key,
            (None, Some(path)) => load_key(path)?,
            (None, None) if file.insecure || variable("GABION_INSECURE").is_some_and(|value| value == "1") => {
                insecure_key()
            }
            (None, None) => {
                return Err(missing(
                    "no key file is configured",
                    "set GABION_KEY_FILE to the path of your key file, or pass --key-file",
                ));
            }
        };
        let duration = |name: &str, in_file: Option<Span>| {
            duration_from(name, variable(name)).map(|duration| duration.or_else(|| in_file.map(|span| span.0)))
        };
        let wait = match settings.wait {
            Some(wait) => wait,
            None => duration("GABION_WAIT", file.wait)?.unwrap_or(WAIT),
        };
        let stall_timeout = duration("GABION_STALL_TIMEOUT", file.stall_timeout)?.unwrap_or(DEFAULT_STALL_TIMEOUT);
        if !STALL_TIMEOUTS.contains(&stall_timeout) {
            let (least, most) = STALL_TIMEOUTS.into_inner();
            return Err(missing(
                &format!("the stall timeout must be between {least:?} and {most:?}, but it is {stall_timeout:?}"),
                "correct GABION_STALL_TIMEOUT, or `stall_timeout` in the configuration file",
            ));
        }
        let tls = variable("GABION_TLS").map(|text| text.parse()).transpose();
        let tls = tls.map_err(|why: String| missing(&format!("GABION_TLS: {why}"), "correct or unset GABION_TLS"))?;
        let config = Self {
            wait,
            stall_timeout,
            tls: tls.or(file.tls).unwrap_or_default(),
            memory_bytes_max: file.memory.map_or(MEMORY_BYTES_MAX, |size| size.0),
            disk_cache: DiskCacheConfig::find(variable, file.disk_cache)?,
            key_file,
            ..Self::new(masters, key)
        };
        match variable("GABION_CLUSTER").or(file.cluster) {
            Some(id) => config.for_cluster(id.trim().to_ascii_lowercase().parse().map_err(|why| {
                missing(
                    &format!("{why}"),
                    "correct GABION_CLUSTER, or `cluster` in the configuration file",
                )
            })?),
            None => Ok(config),
        }
    }

    /// Returns the stall timeout within its range. A program may have set any value.
    pub(crate) fn bounded_stall_timeout(&self) -> Duration {
        let (least, most) = STALL_TIMEOUTS.into_inner();
        self.stall_timeout.clamp(least, most)
    }

    /// Who we are.
    pub(crate) fn identity(&self) -> Result<Identity, Error> {
        match &self.key.holder {
            KeyOwner::One(identity) => Ok(identity.clone()),
            KeyOwner::Root => Err(WireError::new(
                ErrorCode::WrongKey,
                "the key file contains the cluster's root key, which only masters may use",
            )
            .help("issue a client key with `gabion-master keys issue --root ROOT --role client --id NAME --out FILE`")
            .into()),
        }
    }
}

/// The key of a client of a cluster that runs without authentication.
fn insecure_key() -> KeyFile {
    KeyFile::insecure_root().issue(Identity {
        role: Role::Operator,
        id: "anyone".to_owned(),
    })
}

/// Parses the value of the environment variable `name`, if it is set, as a duration.
fn duration_from(name: &str, value: Option<String>) -> Result<Option<Duration>, Error> {
    match value.map(|text| text.parse::<Span>()).transpose() {
        Ok(span) => Ok(span.map(|span| span.0)),
        Err(why) => Err(missing(
            &format!("{name}: {why}"),
            &format!("set {name} to a duration, such as 30s"),
        )),
    }
}

fn split_list(text: &str) -> Vec<String> {
    text.split(',')
        .map(str::trim)
        .filter(|address| !address.is_empty())
        .map(str::to_owned)
        .collect()
}

fn is_address(text: &str) -> bool {
    // Such characters come from a list with another separator than the comma, or from a pattern.
    let is_foreign = |char: char| char.is_whitespace() || ";{}*".contains(char);
    text.rsplit_once(':').is_some_and(|(host, port)| {
        !host.is_empty() && !host.trim().contains(is_foreign) && port.parse::<u16>().is_ok()
    })
}

fn read_first(files: &[PathBuf]) -> Result<File, Error> {
    let Some(path) = files.iter().find(|path| path.exists()) else {
        return Ok(File::default());
    };
    let mut file: File = config::load(Some(path), &[]).map_err(|error| {
        missing(
            &error.to_string(),
            &format!("fix the configuration file {}", path.display()),
        )
    })?;
    // A relative key file lies beside the file that names it.
    if let (Some(key_file), Some(directory)) = (&file.key_file, path.parent()) {
        file.key_file = Some(directory.join(key_file));
    }
    Ok(file)
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// Returns the configuration files in the order in which they are tried.
fn default_files() -> Vec<PathBuf> {
    let home = variable("XDG_CONFIG_HOME")
        .map(PathBuf::from)
        .or_else(|| Some(PathBuf::from(variable("HOME")?).join(".config")));
    let own = home.map(|home| home.join("gabion/config.toml"));
    own.into_iter().chain(["/etc/gabion/client.toml".into()]).collect()
}

fn choose_key_file(
    given: Option<PathBuf>,
    variable: impl Fn(&str) -> Option<String>,
    configured: Option<PathBuf>,
) -> Option<PathBuf> {
    given
        .or_else(|| variable("GABION_KEY_FILE").map(PathBuf::from))
        .or(configured)
}

fn load_key(path: &Path) -> Result<KeyFile, Error> {
    KeyFile::load(path).map_err(|error| {
        let code = match &error {
            KeyFileError::Io { .. } => ErrorCode::InvalidArgument,
            KeyFileError::TooOpen { .. } | KeyFileError::Malformed { .. } | KeyFileError::WrongHolder { .. } => {
                ErrorCode::WrongKey
            }
        };
        let help = match path.to_string_lossy().ends_with('\r') {
            true => "the path ends with a carriage return; save the file that sets it with Unix line endings",
            false => "set GABION_KEY_FILE or --key-file to the path of the key file that was issued to you",
        };
        WireError::new(code, error.to_string()).help(help).into()
    })
}

fn missing(what: &str, help: &str) -> Error {
    WireError::new(ErrorCode::InvalidArgument, what).help(help).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key_file(directory: &Path, role: Role) -> PathBuf {
        let path = directory.join(format!("{role}.key"));
        let id = "a".to_owned();
        KeyFile::new_root().issue(Identity { role, id }).create(&path).unwrap();
        path
    }

    #[test]
    fn program_then_environment_then_file() {
        let directory = tempfile::tempdir().unwrap();
        key_file(directory.path(), Role::Client);
        let operator = key_file(directory.path(), Role::Operator);
        let file = directory.path().join("config.toml");
        std::fs::write(
            &file,
            "masters = [\"f:1\"]\nkey_file = \"client.key\"\nwait = \"5s\"\nmemory = \"64MiB\"",
        )
        .unwrap();
        let files = [directory.path().join("absent"), file];

        let config = Config::find(Settings::default(), None, |_| None, &files).unwrap();
        assert_eq!(
            (config.masters, config.wait, config.memory_bytes_max),
            (vec!["f:1".to_owned()], Duration::from_secs(5), 64 << 20)
        );

        let variable = |name: &str| match name {
            "GABION_MASTERS" => Some("e:1, e:2,".to_owned()),
            "GABION_KEY_FILE" => Some(operator.display().to_string()),
            _ => None,
        };
        let config = Config::find(Settings::default(), None, variable, &files).unwrap();
        assert_eq!(config.masters, ["e:1", "e:2"]);
        assert_eq!(config.identity().unwrap().role, Role::Operator);

        let settings = Settings {
            masters: Some(vec!["[::1]:3".to_owned()]),
            ..Settings::default()
        };
        assert_eq!(
            Config::find(settings, None, variable, &files).unwrap().masters,
            ["[::1]:3"]
        );
    }

    #[test]
    fn an_empty_variable_counts_as_unset() {
        let directory = tempfile::tempdir().unwrap();
        key_file(directory.path(), Role::Client);
        let file = directory.path().join("config.toml");
        std::fs::write(&file, "masters = [\"f:1\"]\nkey_file = \"client.key\"\nwait = \"5s\"").unwrap();
        let config = Config::find(Settings::default(), None, |_| Some(String::new()), &[file]).unwrap();
        assert_eq!(config.masters, ["f:1"]);
        assert_eq!(config.wait, Duration::from_secs(5));
        let error = Config::find(Settings::default(), None, |_| Some(String::new()), &[]).unwrap_err();
        assert!(
            error.report().contains("no masters are configured"),
            "{}",
            error.report()
        );
    }

    #[test]
    fn what_is_missing_or_wrong_is_named_with_the_remedy() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("config.toml");
        std::fs::write(&file, "master = [\"f:1\"]").unwrap();
        let error = Config::find(Settings::default(), None, |_| None, &[file]).unwrap_err();
        assert!(
            error.report().contains("master") && error.exit_code() == 2,
            "{}",
            error.report()
        );

        let error = Config::find(Settings::default(), None, |_| None, &[]).unwrap_err();
        assert!(error.report().contains("GABION_MASTERS"), "{}", error.report());

        let masters = |text: &str| Settings {
            masters: Some(vec![text.to_owned()]),
            ..Settings::default()
        };
        let error = Config::find(masters("nonsense"), None, |_| None, &[]).unwrap_err();
        assert!(error.report().contains("host:port"), "{}", error.report());
        let error = Config::find(masters("http://127.0.0.1:7001"), None, |_| None, &[]).unwrap_err();
        assert_eq!(error.exit_code(), 2);
        assert!(error.report().contains("remove \"http://\""), "{}", error.report());
        let error = Config::find(masters("h:1"), None, |_| None, &[]).unwrap_err();
        assert!(error.report().contains("GABION_KEY_FILE"), "{}", error.report());
    }

    #[test]
    fn a_mistyped_tls_setting_is_never_taken_for_auto() {
        let directory = tempfile::tempdir().unwrap();
        let files = [directory.path().join("config.toml")];
        let find = |in_file: &str, in_environment: &str| {
            let text = format!("masters = [\"f:1\"]\ninsecure = true\ntls = \"{in_file}\"");
            std::fs::write(&files[0], text).unwrap();
            let variable = |name: &str| (name == "GABION_TLS").then(|| in_environment.to_owned());
            let found = Config::find(Settings::default(), None, variable, &files);
            found.map(|config| config.tls).map_err(|error| error.report())
        };
        assert_eq!(find("Require", ""), Ok(ClientTls::Require));
        assert_eq!(find("auto", "REQUIRE\r"), Ok(ClientTls::Require));
        assert_eq!(find("require", "auto"), Ok(ClientTls::Auto));
        for wrong in [find("required", ""), find("auto", "1")] {
            assert!(wrong.unwrap_err().contains("auto or require"));
        }
    }

    #[test]
    fn the_stall_timeout_must_be_a_duration_within_its_limits() {
        let directory = tempfile::tempdir().unwrap();
        let files = [directory.path().join("config.toml")];
        let find = |line: &str, in_environment: &str| {
            std::fs::write(&files[0], format!("masters = [\"f:1\"]\ninsecure = true\n{line}")).unwrap();
            let variable = |name: &str| (name == "GABION_STALL_TIMEOUT").then(|| in_environment.to_owned());
            let found = Config::find(Settings::default(), None, variable, &files);
            let millis = found.map(|config| config.stall_timeout.as_millis());
            millis.map_err(|error| error.report())
        };
        assert_eq!(find("", ""), Ok(700));
        assert_eq!(find("stall_timeout = \"100ms\"", ""), Ok(100));
        assert_eq!(find("stall_timeout = \"2s\"", "30s"), Ok(30_000));
        for wrong in [find("stall_timeout = \"99ms\"", ""), find("", "31s")] {
            assert!(wrong.unwrap_err().contains("between 100ms and 30s"));
        }
        assert!(find("", "soon").unwrap_err().contains("GABION_STALL_TIMEOUT"));
    }

    #[test]
    fn a_stall_timeout_that_a_program_sets_is_kept_within_the_limits() {
        let mut config = Config::new(vec!["h:1".to_owned()], KeyFile::new_root());
        for (set, millis) in [
            (Duration::ZERO, 100),
            (Duration::from_secs(2), 2000),
            (Duration::MAX, 30_000),
        ] {
            config.stall_timeout = set;
            assert_eq!(config.bounded_stall_timeout().as_millis(), millis);
        }
    }

    #[test]
    fn a_disk_cache_needs_an_absolute_path_and_a_plausible_size() {
        let directory = tempfile::tempdir().unwrap();
        let files = [directory.path().join("config.toml")];
        let find = |section: &str, size: &str| {
            let text = format!("masters = [\"f:1\"]\ninsecure = true\n[disk_cache]\n{section}");
            std::fs::write(&files[0], text).unwrap();
            let variable = |name: &str| (name == "GABION_DISK_CACHE_SIZE").then(|| size.to_owned());
            let found = Config::find(Settings::default(), None, variable, &files);
            found.map(|config| config.disk_cache).map_err(|error| error.report())
        };
        let whole = "directory = '/c'\nsize = '1GiB'";
        assert_eq!(find(whole, ""), Ok(Some(DiskCacheConfig::new("/c", 1 << 30))));
        assert_eq!(find(whole, "2GiB\r"), Ok(Some(DiskCacheConfig::new("/c", 2 << 30))));
        assert_eq!((find(whole, "0"), find("", "1GiB")), (Ok(None), Ok(None)));
        assert!(find(whole, "500").unwrap_err().contains("at least 64MiB"));
        assert!(find("directory = '/c'", "").unwrap_err().contains("needs a size"));
        assert!(find("directory = '~/c'", "1GiB").unwrap_err().contains("absolute"));
    }

    #[test]
    fn a_root_key_is_refused() {
        let config = Config::new(vec!["h:1".to_owned()], KeyFile::new_root());
        assert_eq!(config.identity().unwrap_err().exit_code(), 6);
    }
}
