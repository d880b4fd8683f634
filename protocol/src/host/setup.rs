//! The settings files of a new cluster, as `gabion-master cluster` and `gabion-local` write them. People edit these files
//! later, so they have comments.

use std::fmt::{self, Display};
use std::path::{Path, PathBuf};

/// The masters' ports for clients follow the cluster's base port at this distance.
pub const CLIENT_PORTS: u16 = 0;
/// The masters' ports for each other follow the base port at this distance.
pub const RAFT_PORTS: u16 = 100;
/// The chunkservers' ports follow the base port at this distance.
pub const CHUNKSERVER_PORTS: u16 = 200;

/// Returns why `text` was probably meant as something other than the path of one directory. Nothing expands or splits the
/// paths of data directories, so several disks would silently become one oddly named directory on the root file system.
#[must_use]
pub fn why_not_one_directory(text: &str) -> Option<&'static str> {
    let follows = |is_separator: fn(char) -> bool, next: char| {
        let mut pairs = text.chars().zip(text.chars().skip(1));
        pairs.any(|(first, second)| is_separator(first) && second == next)
    };
    if text.contains(['{', '}', '[', ']', '*', '?', '$']) {
        Some("contains a pattern or a variable, and these are not expanded")
    } else if text.contains([';', '|']) || follows(|char| char.is_whitespace() || ",:".contains(char), '/') {
        Some("looks like a list of several directories")
    } else if follows(char::is_whitespace, '#') {
        Some("ends in a comment")
    } else {
        None
    }
}

/// The two addresses of a master, each as `host:port`.
#[derive(Debug, Clone)]
pub struct MasterAddresses {
    /// For the other masters.
    pub raft: String,
    /// For clients and chunkservers.
    pub client: String,
}

/// The settings file of a master. It is displayed as TOML.
#[derive(Debug)]
pub struct MasterFile<'a> {
    /// The master's id, which is its position in `members`, counted from 1.
    pub id: usize,
    /// Its directory.
    pub dir: &'a Path,
    /// The file with the root key.
    pub key_file: &'a Path,
    /// The addresses that it binds.
    pub listen: &'a MasterAddresses,
    /// The addresses at which others reach each master.
    pub members: &'a [MasterAddresses],
    /// The number of replicas of new files.
    pub replicas: u16,
    /// The first TLS mode; `None` for the default.
    pub tls: Option<crate::tls::TlsMode>,
}

impl Display for MasterFile<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { id, replicas, .. } = self;
        let own = &self.members[id - 1];
        write!(
            f,
            r#"# Master m{id} of a Gabion cluster. To see every setting, run gabion-master with --print-config.
id = {id}
dir = {dir}
# The cluster's root key. Keep it on the masters only.
key_file = {key_file}

# Raft traffic: the address that this master listens on, and the address that the other masters connect to.
raft_listen = {raft_listen}
raft_advertise = {raft_advertise}
# Client traffic: the address that this master listens on, and the address that clients and chunkservers connect to.
client_listen = {client_listen}
client_advertise = {client_advertise}
"#,
            dir = path(self.dir),
            key_file = path(self.key_file),
            raft_listen = string(&self.listen.raft),
            raft_advertise = string(&own.raft),
            client_listen = string(&self.listen.client),
            client_advertise = string(&own.client),
        )?;
        for (id, member) in (1..).zip(self.members) {
            let (raft, client) = (string(&member.raft), string(&member.client));
            write!(f, "\n[[members]]\nid = {id}\nraft = {raft}\nclient = {client}\n")?;
        }
        write!(
            f,
            "\n[cluster]\n# The defaults for new files.\nreplicas = {replicas}\nchunk_size = \"64MiB\"\n"
        )?;
        match self.tls {
            Some(mode) => write!(
                f,
                "# The first TLS mode. Change it with `gabion admin tls`.\ntls = \"{mode}\"\n"
            ),
            None => Ok(()),
        }
    }
}

/// The settings file of a chunkserver. It is displayed as TOML, and has no tables, so more keys may follow it.
#[derive(Debug)]
pub struct ChunkserverFile<'a> {
    /// The chunkserver's name.
    pub name: &'a str,
    /// One directory for each disk.
    pub dirs: &'a [PathBuf],
    /// The file with its key.
    pub key_file: &'a Path,
    /// The address that it binds.
    pub listen: &'a str,
    /// The address at which others reach it.
    pub advertise: &'a str,
    /// The masters' addresses for clients.
    pub masters: &'a [String],
    /// Its rack, if the cluster has racks.
    pub rack: Option<&'a str>,
}

impl Display for ChunkserverFile<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            r"# A chunkserver of a Gabion cluster. To see every setting, run gabion-chunkserver with --print-config.
name = {name}
# One directory for each disk.
dirs = {dirs}
key_file = {key_file}
# The address that this server listens on, and the address that clients and other servers connect to.
listen = {listen}
advertise = {advertise}
masters = {masters}
",
            name = string(self.name),
            dirs = toml::Value::Array(self.dirs.iter().map(|dir| path(dir)).collect()),
            key_file = path(self.key_file),
            listen = string(self.listen),
            advertise = string(self.advertise),
            masters = toml::Value::from(self.masters.to_vec()),
        )?;
        self.rack.map_or(Ok(()), |rack| writeln!(f, "rack = {}", string(rack)))
    }
}

fn string(text: &str) -> toml::Value {
    text.into()
}

fn path(path: &Path) -> toml::Value {
    string(&path.to_string_lossy())
}

/// Returns `text` as one word of a POSIX shell, for the commands that a program tells its user to type.
#[must_use]
pub fn shell_word(text: &str) -> String {
    let word = shlex::Quoter::new().allow_nul(true).quote(text);
    word.expect("only a NUL byte can be refused").into_owned()
}
