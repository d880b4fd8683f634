//! The directory with a cluster's keys and settings. Only a rotation of the root key overwrites or deletes files in it.
//!
//! | path | content |
//! |---|---|
//! | `root.key` | the root key, from which further keys are issued |
//! | `machines/HOST/` | the files for `/etc/gabion` on that machine |
//! | `chunkservers/NAME/` | marks a chunkserver's name as used, and keeps its files once it has been replaced |
//! | `operator/` | the files for an operator's `~/.config/gabion` |
//! | `deploy.sh`, `install.sh` | the scripts that copy and install a machine's files |

use std::fs::Permissions;
use std::io::{self, ErrorKind};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use gabion_protocol::keys::{Identity, KeyFileError, Role, RootKey, is_key_name};
use gabion_protocol::setup::{ChunkserverFile, MasterAddresses, MasterFile};
use gabion_protocol::{ErrorCode, WireError, config, durable};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::host::Host;
use super::invalid;

pub(super) const ROOT_KEY: &str = "root.key";
pub(super) const OPERATOR: &str = "operator";
pub(super) const DEPLOY: &str = "deploy.sh";
/// The master's directory, which its systemd unit creates.
pub(super) const MASTER_DIR: &str = "/var/lib/gabion-master";
/// The directory in which the systemd units look for settings.
const CONFIG_DIR: &str = "/etc/gabion";
const MACHINES: &str = "machines";
const NAMES: &str = "chunkservers";
const CLIENT_SETTINGS: &str = "config.toml";
const CHUNKSERVER_SETTINGS: &str = "chunkserver.toml";
const CHUNKSERVER_KEY: &str = "chunkserver.key";

/// A chunkserver that is to be added.
#[derive(Debug)]
pub(super) struct Chunkserver {
    pub(super) host: Host,
    pub(super) listen: String,
    pub(super) advertise: String,
    pub(super) rack: Option<String>,
    pub(super) disks: Vec<PathBuf>,
}

/// What later chunkservers need from the operator's settings.
#[derive(Deserialize)]
struct ClientSettings {
    masters: Vec<String>,
}

/// What later chunkservers need from the settings of an earlier one.
#[derive(Debug, Deserialize)]
struct KnownChunkserver {
    name: String,
    #[serde(default)]
    rack: String,
    #[serde(default)]
    listen: String,
}

/// A cluster's directory.
#[derive(Debug)]
pub(super) struct Directory {
    path: PathBuf,
    root: RootKey,
    /// The masters' addresses for clients.
    masters: Vec<String>,
    chunkservers: Vec<KnownChunkserver>,
}

impl Directory {
    /// Creates a cluster with the masters `members` in `path`, which must be missing or empty. It has no machines yet.
    pub(super) fn create(path: &Path, members: &[MasterAddresses]) -> Result<Self, WireError> {
        create_dir(path)?;
        if path.read_dir().map_err(cannot("read", path))?.next().is_some() {
            let message = format!(
                "{} is not empty and may already contain a cluster's keys",
                path.display()
            );
            return Err(WireError::new(ErrorCode::Exists, message).help(
                "choose another directory for --out; to add chunkservers to an existing cluster, use `gabion-master \
                 cluster add`",
            ));
        }
        std::fs::set_permissions(path, Permissions::from_mode(0o700)).map_err(cannot("protect", path))?;
        let directory = Self {
            path: path.to_owned(),
            root: RootKey::random(),
            masters: members.iter().map(|member| member.client.clone()).collect(),
            chunkservers: Vec::new(),
        };
        directory.root.create(&path.join(ROOT_KEY)).map_err(key_error)?;
        let operator = path.join(OPERATOR);
        create_dir(&operator)?;
        directory.issue(Role::Operator, "admin", &operator.join("admin.key"))?;
        let masters = toml::Value::from(directory.masters.clone());
        let settings = format!("masters = {masters}\n# Relative to this file.\nkey_file = \"admin.key\"\n");
        write(&operator.join(CLIENT_SETTINGS), &settings, 0o644)?;
        Ok(directory)
    }

    /// Writes the scripts. They come last, so that an interrupted run leaves nothing that could deploy half a cluster.
    pub(super) fn finish(&self) -> Result<(), WireError> {
        write(&self.path.join("install.sh"), include_str!("install.sh"), 0o755)?;
        write(&self.path.join(DEPLOY), include_str!("deploy.sh"), 0o755)
    }

    /// Opens a directory that [`Self::create`] has written.
    pub(super) fn open(path: &Path) -> Result<Self, WireError> {
        let root = RootKey::load(&path.join(ROOT_KEY))
            .map_err(|error| key_error(error).help("--dir must be the directory that `cluster new` created"))?;
        let ClientSettings { masters } = read(&path.join(OPERATOR).join(CLIENT_SETTINGS))?;
        let (machines, mut chunkservers) = (path.join(MACHINES), Vec::new());
        for machine in machines.read_dir().map_err(cannot("read", &machines))? {
            let machine = machine.map_err(cannot("read", &machines))?;
            let settings = machine.path().join(CHUNKSERVER_SETTINGS);
            if settings.exists() {
                chunkservers.push(read(&settings)?);
            }
        }
        Ok(Self {
            path: path.to_owned(),
            root,
            masters,
            chunkservers,
        })
    }

    /// Returns the machine of the first master, and its port for clients.
    pub(super) fn first_master(&self) -> Result<(Host, u16), WireError> {
        let address = self.masters.first().and_then(|address| address.rsplit_once(':'));
        let parsed = address.and_then(|(host, port)| Some((Host::parse(host).ok()?, port.parse().ok()?)));
        parsed.ok_or_else(|| {
            let file = self.path.join(OPERATOR).join(CLIENT_SETTINGS);
            let message = format!("{} does not list the masters as host:port", file.display());
            invalid(message, "correct the `masters` setting in that file")
        })
    }

    pub(super) fn has_racks(&self) -> bool {
        self.chunkservers.iter().any(|server| !server.rack.is_empty())
    }

    /// Returns whether every chunkserver listens on IPv6, as it does after `--ipv6`.
    pub(super) fn uses_ipv6(&self) -> bool {
        let mut servers = self.chunkservers.iter();
        !self.chunkservers.is_empty() && servers.all(|server| server.listen.starts_with("[::]:"))
    }

    /// Fails if there are files for a chunkserver on `host`.
    pub(super) fn check_no_chunkserver(&self, host: &Host) -> Result<(), WireError> {
        let [settings, key] = [CHUNKSERVER_SETTINGS, CHUNKSERVER_KEY].map(|name| self.machine(host).join(name));
        let (message, help) = if settings.exists() {
            let message = format!("{host} already has a chunkserver: {} exists", settings.display());
            let help = format!(
                "to reinstall that chunkserver, run `{DEPLOY} {host}`; if it was removed or its key was revoked, add --replace"
            );
            (message, help)
        } else if key.exists() {
            let message = format!(
                "{} exists, but that chunkserver's configuration file is missing",
                key.display()
            );
            (
                message,
                "if an earlier run was interrupted, delete that key and run the command again".to_owned(),
            )
        } else {
            return Ok(());
        };
        Err(WireError::new(ErrorCode::Exists, message).help(help))
    }

    /// Moves the files of the chunkserver on `host` aside, if there is one, and returns its name.
    pub(super) fn set_aside(&self, host: &Host) -> Result<Option<String>, WireError> {
        let machine = self.machine(host);
        let settings = machine.join(CHUNKSERVER_SETTINGS);
        if !settings.exists() {
            return Ok(None);
        }
        let KnownChunkserver { name, .. } = read(&settings)?;
        if !is_key_name(&name) || name.starts_with('.') {
            let message = format!("{} does not contain a valid name", settings.display());
            return Err(invalid(message, "correct the `name` setting in that file"));
        }
        let aside = self.path.join(NAMES).join(&name);
        create_dir(&aside)?;
        // The settings go last, so that an interrupted run can be repeated.
        for file in [CHUNKSERVER_KEY, CHUNKSERVER_SETTINGS] {
            let from = machine.join(file);
            if from.exists() {
                std::fs::rename(&from, aside.join(file)).map_err(cannot("move", &from))?;
            }
        }
        durable::sync_dir(&aside).map_err(cannot("sync", &aside))?;
        Ok(Some(name))
    }

    /// Returns the next unused name for a chunkserver, and marks it as used. A name determines a key, so it is never used twice:
    /// the key may have been revoked, or may still be on the former machine.
    fn next_name(&self) -> Result<String, WireError> {
        let names = self.path.join(NAMES);
        create_dir(&names)?;
        let mut used: Vec<_> = self.chunkservers.iter().map(|known| known.name.clone()).collect();
        for entry in names.read_dir().map_err(cannot("read", &names))? {
            let entry = entry.map_err(cannot("read", &names))?;
            used.push(entry.file_name().to_string_lossy().into_owned());
        }
        let numbers = used
            .iter()
            .filter_map(|name| name.strip_prefix('c')?.parse::<u32>().ok());
        let name = format!("c{}", u64::from(numbers.max().unwrap_or(0)) + 1);
        // A file, because some tools do not copy empty directories.
        create_dir(&names.join(&name))?;
        write(&names.join(&name).join("used"), "", 0o644)?;
        Ok(name)
    }

    /// Writes the files of the master `id`, which is one of `members`.
    pub(super) fn add_master(
        &self,
        host: &Host,
        id: usize,
        listen: &MasterAddresses,
        members: &[MasterAddresses],
        replicas: u16,
    ) -> Result<(), WireError> {
        let machine = self.machine(host);
        create_dir(&machine)?;
        self.root.create(&machine.join(ROOT_KEY)).map_err(key_error)?;
        let file = MasterFile {
            id,
            dir: Path::new(MASTER_DIR),
            key_file: &Path::new(CONFIG_DIR).join(ROOT_KEY),
            listen,
            members,
            replicas,
            tls: None,
        };
        write(&machine.join("master.toml"), &file.to_string(), 0o644)
    }

    /// Writes the files of `server`, and returns its name.
    pub(super) fn add_chunkserver(&mut self, server: &Chunkserver) -> Result<String, WireError> {
        let name = self.next_name()?;
        let machine = self.machine(&server.host);
        create_dir(&machine)?;
        self.issue(Role::Chunkserver, &name, &machine.join(CHUNKSERVER_KEY))?;
        let file = ChunkserverFile {
            name: &name,
            dirs: &server.disks,
            key_file: &Path::new(CONFIG_DIR).join(CHUNKSERVER_KEY),
            listen: &server.listen,
            advertise: &server.advertise,
            masters: &self.masters,
            rack: server.rack.as_deref(),
        };
        write(&machine.join(CHUNKSERVER_SETTINGS), &file.to_string(), 0o644)?;
        self.chunkservers.push(KnownChunkserver {
            name: name.clone(),
            rack: server.rack.clone().unwrap_or_default(),
            listen: server.listen.clone(),
        });
        Ok(name)
    }

    fn machine(&self, host: &Host) -> PathBuf {
        self.path.join(MACHINES).join(host.to_string())
    }

    fn issue(&self, role: Role, id: &str, file: &Path) -> Result<(), WireError> {
        let id = id.to_owned();
        self.root.issue(&Identity { role, id }).create(file).map_err(key_error)
    }
}

fn create_dir(path: &Path) -> Result<(), WireError> {
    durable::create_dir(path, 0o700).map_err(cannot("create", path))
}

/// Writes a new file. Fails if it exists.
fn write(path: &Path, text: &str, mode: u32) -> Result<(), WireError> {
    durable::create_file(path, text.as_bytes(), mode).map_err(cannot("write", path))
}

fn read<T: DeserializeOwned>(path: &Path) -> Result<T, WireError> {
    config::load(Some(path), &[]).map_err(|error| WireError::new(ErrorCode::InvalidArgument, error.to_string()))
}

fn cannot<'a>(action: &'a str, path: &'a Path) -> impl Fn(io::Error) -> WireError + 'a {
    move |error| WireError::new(code_of(&error), format!("cannot {action} {}: {error}", path.display()))
}

fn key_error(error: KeyFileError) -> WireError {
    let code = match &error {
        KeyFileError::Io { source, .. } => code_of(source),
        _ => ErrorCode::WrongKey,
    };
    WireError::new(code, error.to_string())
}

fn code_of(error: &io::Error) -> ErrorCode {
    match error.kind() {
        ErrorKind::AlreadyExists => ErrorCode::Exists,
        ErrorKind::NotFound => ErrorCode::NotFound,
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => ErrorCode::NoSpace,
        _ => ErrorCode::InvalidArgument,
    }
}
