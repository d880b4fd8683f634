//! The directory of a cluster, and its nodes. Scripts and `gabion-bench` read it too.
//!
//! | file | what it holds |
//! |---|---|
//! | `nodes` | the name of each node, one a line |
//! | `keys/` | the root key, an operator's, a client's, and one for each node that is no master |
//! | `events` | what the supervisors have to say |
//! | `NODE/config.toml`, `NODE/data/`, `NODE/log` | settings, data and log |
//! | `NODE/pid` | the process id of the server |
//! | `NODE/supervisor` | nothing; the supervisor holds a lock on it |

use std::fmt;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use gabion_client::Client;
use gabion_client::terminal::Failure;
use gabion_protocol::setup::shell_word;
use gabion_protocol::{ErrorCode, config, text_file};

/// The name of the node that is the S3 gateway.
pub(crate) const GATEWAY: &str = "s3";

/// A cluster's directory, which need not exist yet.
#[derive(Debug)]
pub(crate) struct Cluster {
    pub(crate) dir: PathBuf,
}

/// One server of a cluster.
#[derive(Debug)]
pub(crate) struct Node<'a> {
    pub(crate) cluster: &'a Cluster,
    pub(crate) name: String,
}

/// What a node does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Master,
    Chunkserver,
    Gateway,
}

impl fmt::Display for Cluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the cluster in {}", self.dir.display())
    }
}

impl Cluster {
    /// Returns the cluster in `dir`, or in the user's default directory. Fails if there is neither.
    pub(crate) fn at(dir: Option<PathBuf>) -> Result<Self, Failure> {
        let dir = dir.or_else(default_dir).ok_or_else(|| {
            Failure::usage(
                "cannot determine the cluster's directory because HOME is not set",
                "specify the directory with --dir DIR",
            )
        })?;
        let dir = std::path::absolute(&dir).map_err(cannot("resolve", &dir))?;
        if dir.to_str().is_none() {
            return Err(Failure::usage(
                format!(
                    "the path {} is not valid UTF-8, so it cannot be used in configuration files",
                    dir.display()
                ),
                "choose another directory with --dir DIR",
            ));
        }
        Ok(Self { dir })
    }

    pub(crate) fn node_list(&self) -> PathBuf {
        self.dir.join("nodes")
    }

    pub(crate) fn events(&self) -> PathBuf {
        self.dir.join("events")
    }

    pub(crate) fn keys(&self) -> PathBuf {
        self.dir.join("keys")
    }

    pub(crate) fn key(&self, holder: &str) -> PathBuf {
        self.keys().join(format!("{holder}.key"))
    }

    /// Returns the line that a user types to run `command` on this cluster.
    pub(crate) fn hint(&self, command: &str) -> String {
        // It may not be on PATH, or be called by ops/cluster.
        let program = shell_word(&std::env::args_os().next().unwrap_or_default().to_string_lossy());
        if default_dir().as_ref() == Some(&self.dir) {
            return format!("{program} {command}");
        }
        format!("{program} {command} --dir {}", shell_word(&self.dir.to_string_lossy()))
    }

    /// Returns all nodes. Fails with `NotFound` if the cluster has not been made.
    pub(crate) fn nodes(&self) -> Result<Vec<Node<'_>>, Failure> {
        let list = self.node_list();
        let missing = |why: &str| {
            Failure::code(
                ErrorCode::NotFound,
                format!("there is no cluster in {}{why}", self.dir.display()),
                format!(
                    "specify another directory with --dir, or create a cluster with: {}",
                    self.hint("up")
                ),
            )
        };
        if !list.exists() {
            return Err(missing(""));
        }
        let text = text_file::read(&list).map_err(cannot("read", &list))?;
        // `remove` deletes what is listed, so another program's file of this name must not be believed.
        let is_node = |name: &str| {
            name == GATEWAY
                || name
                    .strip_prefix(['m', 'c'])
                    .is_some_and(|number| number.parse::<u16>().is_ok())
        };
        if text.trim().is_empty() || !text.split_whitespace().all(is_node) {
            return Err(missing(
                ": its \"nodes\" file is not a list of node names such as m1 and c1",
            ));
        }
        Ok(text.split_whitespace().map(|name| Node::new(self, name)).collect())
    }

    /// Returns the node `name`. Fails with `NotFound` if there is none.
    pub(crate) fn node(&self, name: &str) -> Result<Node<'_>, Failure> {
        let nodes = self.nodes()?;
        let names: Vec<_> = nodes.iter().map(|node| node.name.as_str()).collect();
        if !names.contains(&name) {
            return Err(Failure::code(
                ErrorCode::NotFound,
                format!("{self} has no node {name:?}"),
                format!("the nodes are: {}", names.join(" ")),
            ));
        }
        Ok(Node::new(self, name))
    }

    /// Returns the client addresses of the masters. Fails only if the settings of none can be read.
    pub(crate) fn masters(&self) -> Result<Vec<String>, Failure> {
        let masters = self.nodes()?.into_iter().filter(|node| node.kind() == Kind::Master);
        let mut addresses: Vec<_> = masters.map(|node| node.setting("client_advertise")).collect();
        if addresses.iter().any(Result::is_ok) {
            addresses.retain(Result::is_ok);
        }
        addresses.into_iter().collect()
    }

    /// Returns an operator's client that tries each request for `wait`.
    pub(crate) async fn connect(&self, wait: Duration) -> Result<Client, Failure> {
        let builder = Client::builder().without_env().masters(self.masters()?);
        Ok(builder.key_file(self.key("operator")).wait(wait).connect().await?)
    }

    /// Returns the program `name`, pointed at this cluster with the operator's key.
    pub(crate) fn tool(&self, name: &str) -> Result<Command, Failure> {
        let mut command = Command::new(program(name)?);
        command.env("GABION_MASTERS", self.masters()?.join(","));
        command.env("GABION_KEY_FILE", self.key("operator"));
        Ok(command)
    }

    /// Deletes the files of this stopped cluster. Whatever else the user keeps in its directory stays.
    pub(crate) fn remove(&self) -> Result<(), Failure> {
        let remove = |path: PathBuf, how: fn(PathBuf) -> io::Result<()>| match how(path.clone()) {
            Err(error) if [ErrorKind::NotFound, ErrorKind::DirectoryNotEmpty].contains(&error.kind()) => Ok(()),
            removed => removed.map_err(cannot("remove", &path)),
        };
        for node in self.nodes()? {
            remove(node.dir(), std::fs::remove_dir_all)?;
            remove(self.key(&node.name), std::fs::remove_file)?;
        }
        for file in [
            self.key("root"),
            self.key("operator"),
            self.key("client"),
            self.events(),
            self.node_list(),
        ] {
            remove(file, std::fs::remove_file)?;
        }
        // The masters store their membership markers beside the root key.
        for entry in std::fs::read_dir(self.keys()).into_iter().flatten().flatten() {
            if entry.path().extension().is_some_and(|extension| extension == "member") {
                remove(entry.path(), std::fs::remove_file)?;
            }
        }
        remove(self.keys(), std::fs::remove_dir)?;
        // It may also be a mount point or a link.
        let _ = std::fs::remove_dir(&self.dir);
        Ok(())
    }
}

impl<'a> Node<'a> {
    pub(crate) fn new(cluster: &'a Cluster, name: impl Into<String>) -> Self {
        Self {
            cluster,
            name: name.into(),
        }
    }

    pub(crate) fn kind(&self) -> Kind {
        match self.name.as_str() {
            GATEWAY => Kind::Gateway,
            name if name.starts_with('m') => Kind::Master,
            _ => Kind::Chunkserver,
        }
    }

    pub(crate) fn dir(&self) -> PathBuf {
        self.cluster.dir.join(&self.name)
    }

    pub(crate) fn config(&self) -> PathBuf {
        self.dir().join("config.toml")
    }

    pub(crate) fn log(&self) -> PathBuf {
        self.dir().join("log")
    }

    pub(crate) fn pid_file(&self) -> PathBuf {
        self.dir().join("pid")
    }

    pub(crate) fn supervisor_lock(&self) -> PathBuf {
        self.dir().join("supervisor")
    }

    /// Returns the text that this node's file has for `key`. Fails if the file cannot be read or has none.
    pub(crate) fn setting(&self, key: &str) -> Result<String, Failure> {
        match self.settings()?.remove(key) {
            Some(toml::Value::String(text)) => Ok(text),
            _ => Err(self.invalid(format!("the configuration of {} has no `{key}` setting", self.name))),
        }
    }

    /// Returns whether this node's file sets `key` to true. Fails if the file cannot be read, or the value is not a Boolean.
    fn is_enabled(&self, key: &str) -> Result<bool, Failure> {
        let value = self.settings()?.get(key).map_or(Some(false), toml::Value::as_bool);
        value.ok_or_else(|| self.invalid(format!("the setting `{key}` of {} must be true or false", self.name)))
    }

    fn settings(&self) -> Result<toml::Table, Failure> {
        config::load(Some(&self.config()), &[]).map_err(|error| self.invalid(error.to_string()))
    }

    fn invalid(&self, why: String) -> Failure {
        Failure::usage(why, format!("correct {}", self.config().display()))
    }

    /// Returns the file among the arguments of [`Self::command`] that no other node has.
    pub(crate) fn own_file(&self) -> PathBuf {
        match self.kind() {
            Kind::Master | Kind::Chunkserver => self.config(),
            Kind::Gateway => self.cluster.key(GATEWAY),
        }
    }

    /// Returns the program of this node. Fails with `NotFound` if it is not installed.
    pub(crate) fn program(&self) -> Result<PathBuf, Failure> {
        program(match self.kind() {
            Kind::Master => "gabion-master",
            Kind::Chunkserver => "gabion-chunkserver",
            Kind::Gateway => "gabion-s3",
        })
    }

    /// Returns the command that runs this node in the foreground.
    pub(crate) fn command(&self) -> Result<Command, Failure> {
        let mut command = Command::new(self.program()?);
        match self.kind() {
            Kind::Master => command.arg("--config"),
            Kind::Chunkserver => command.args(["--set", "allow_shared_disks=true", "--config"]),
            Kind::Gateway => command
                .args(self.is_enabled("allow_anonymous")?.then_some("--allow-anonymous"))
                .args(["--quiet", "--listen", &self.setting("listen")?])
                .args(["--masters", &self.cluster.masters()?.join(","), "--key-file"]),
        };
        command.arg(self.own_file());
        Ok(command)
    }
}

/// Returns the path in the environment variable `name`; an empty one counts as unset.
fn path_variable(name: &str) -> Option<PathBuf> {
    std::env::var_os(name)
        .filter(|value| !value.is_empty())
        .map(PathBuf::from)
}

fn default_dir() -> Option<PathBuf> {
    let data = path_variable("XDG_DATA_HOME").or_else(|| Some(path_variable("HOME")?.join(".local/share")));
    path_variable("GABION_DIR").or_else(|| Some(data?.join("gabion/local")))
}

/// Returns the path of Gabion's program `name`: in `GABION_BIN`, beside this one, or on `PATH`. Fails with `NotFound`.
pub(crate) fn program(name: &str) -> Result<PathBuf, Failure> {
    let beside = std::env::current_exe()
        .ok()
        .and_then(|own| Some(own.parent()?.to_owned()));
    let path = std::env::var_os("PATH").unwrap_or_default();
    let dirs = path_variable("GABION_BIN")
        .into_iter()
        .chain(beside)
        .chain(std::env::split_paths(&path));
    let mut candidates = dirs.filter_map(|dir| std::path::absolute(dir.join(name)).ok());
    candidates.find(|program| program.is_file()).ok_or_else(|| {
        Failure::code(
            ErrorCode::NotFound,
            format!("cannot find the program {name} next to gabion-local or on PATH"),
            "install it, or set GABION_BIN to the directory that contains it",
        )
    })
}

/// Returns what turns the error of doing `action` to `path` into a failure.
pub(crate) fn cannot<'a>(action: &'a str, path: &'a Path) -> impl Fn(io::Error) -> Failure + 'a {
    move |error| Failure::local(action, path.display(), &error)
}
