//! Guides the rotation of a cluster's root key. It needs an operator's key, and the directory that `gabion-master cluster new`
//! has created.
//!
//! [`advance`] changes only that directory, and returns the next step on the machines or in the cluster. Carry that out and call it
//! again, until it returns [`Action::Done`]. No root key is ever sent through the cluster.

mod directory;
mod step;

use std::path::Path;
use std::time::{Duration, Instant};

use gabion_protocol::keys::hex;
use gabion_protocol::setup::shell_word;
use gabion_protocol::text::printable;

use super::Control;
use super::upgrade::{self, Obstacle, Server, ServerState as State};
use crate::{Error, ErrorCode, Identity, Operator, Role};
use directory::Directory;
use step::{Facts, Step};

/// Time between two requests while [`advance`] waits.
const POLL: Duration = Duration::from_millis(250);

/// The options of [`advance`].
#[derive(Debug, Clone, Default)]
pub struct Options {
    start: bool,
    wait: Duration,
}

impl Options {
    /// Starts a rotation if none is in progress.
    #[must_use]
    pub fn start(self, start: bool) -> Self {
        Self { start, ..self }
    }

    /// Waits up to this long for the next step to become safe.
    #[must_use]
    pub fn wait(self, wait: Duration) -> Self {
        Self { wait, ..self }
    }
}

/// What the operator does next.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Action {
    /// Install keys on a server, and restart it.
    Install,
    /// Replace the operator's own key.
    ReplaceOwnKey,
    /// Give clients and other operators their new keys.
    ReplaceKeys,
    /// Retire the old root key, which cannot be undone.
    Retire,
    /// Remove the old root key from the masters' machines.
    CleanUp,
    /// Nothing: no rotation is in progress.
    Done,
    /// Wait, because no step is safe now.
    Wait,
}

/// The next step of a rotation.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct NextStep {
    /// What to do.
    pub action: Action,
    /// The server to install keys on, or to wait for.
    pub server: Option<String>,
    /// The command to type on this machine.
    pub command: Option<String>,
    /// The step, or the reason to wait, in words.
    pub message: String,
    /// What may end the wait.
    pub help: Option<String>,
    /// What this call has changed in the directory, in words.
    pub changes: Vec<String>,
}

/// Carries out the steps of a rotation that concern only the cluster's directory `dir`, and returns the next other step. You can
/// interrupt it at any point, and call it again.
///
/// # Errors
/// [`ErrorCode::Conflict`] if `dir` does not have the cluster's root keys or does not know a server's machine, any error of
/// its files, and as [`Operator::root_status`].
pub async fn advance(operator: &Operator, dir: &Path, options: &Options, control: &Control) -> Result<NextStep, Error> {
    let (began, directory, mut changes) = (Instant::now(), Directory::open(dir)?, Vec::new());
    let own = operator.config().identity()?;
    let advancing = async {
        loop {
            // This comes first, because it waits until a server that has just restarted has registered with its new key.
            let (cluster, _) = upgrade::observe(operator, began).await?;
            let facts = Facts {
                roots: operator.root_status().await?,
                cluster,
                files: directory.files()?,
                own_root: own.name_and_root().1,
                start: options.start,
            };
            let masters = facts.cluster.followers.iter().chain([&facts.cluster.leader]);
            let hosts: Vec<_> = masters.map(|master| master.host.clone()).collect();
            let next = match step::next(&facts) {
                Step::WrongDirectory => return Err(wrong_directory(dir)),
                Step::CreateRoot => {
                    let root = directory.create_next_root()?;
                    changes.push(format!(
                        "created root key {} (fingerprint {}); keep a copy of {} in a safe place",
                        root.number,
                        hex(&root.fingerprint),
                        dir.join("root.key").display()
                    ));
                    continue;
                }
                Step::DropPreviousRoot => {
                    directory.drop_previous_root(&hosts)?;
                    changes.push(format!("replaced the old keys in {}", dir.display()));
                    continue;
                }
                Step::Wait(_) if began.elapsed() < options.wait => {
                    tokio::time::sleep(POLL).await;
                    continue;
                }
                Step::Wait(obstacle) => wait(obstacle, dir),
                Step::InstallOnMaster(master) => install_on_master(&directory, master)?,
                Step::InstallOnChunkserver(server) => install_on_chunkserver(&directory, server)?,
                Step::ReplaceOwnKey => replace_own_key(&directory, operator, own.holder())?,
                Step::ReplaceKeys(keys) => {
                    issue_known_keys(&directory, operator).await?;
                    replace_keys(&directory, keys.iter().map(|key| &key.identity))
                }
                Step::Retire => {
                    issue_known_keys(&directory, operator).await?;
                    retire(&directory, facts.roots.old_keys.is_empty())
                }
                Step::CleanUpMasters => {
                    let message = "remove the retired root key from the masters' machines".to_owned();
                    let words = ["finish"].into_iter().chain(hosts.iter().map(String::as_str));
                    NextStep::new(Action::CleanUp, message, Some(script(&directory, words)?))
                }
                Step::Done => {
                    let newest = facts.roots.newest;
                    let message = format!("no rotation is in progress: only keys from root key {newest} are accepted");
                    NextStep::new(Action::Done, message, None)
                }
            };
            return Ok(next);
        }
    };
    let next = control.until_cancelled(advancing).await?;
    Ok(NextStep { changes, ..next })
}

impl NextStep {
    fn new(action: Action, message: String, command: Option<String>) -> Self {
        Self {
            action,
            server: None,
            command,
            message,
            help: None,
            changes: Vec::new(),
        }
    }

    /// Returns the step that installs `keys` on `server`.
    fn install(keys: &str, Server { name, .. }: &Server, command: String) -> Self {
        let message = format!("install {keys} on {name}, and restart it");
        Self {
            server: Some(name.clone()),
            ..Self::new(Action::Install, message, Some(command))
        }
    }
}

fn wrong_directory(dir: &Path) -> Error {
    Error::refused(
        ErrorCode::Conflict,
        format!("{} does not contain the root keys that the masters use", dir.display()),
        "use the newest copy of the directory that `gabion-master cluster new` created; `gabion admin root status` shows \
         the masters' root keys",
    )
}

fn wait(obstacle: Obstacle<'_>, dir: &Path) -> NextStep {
    let (server, reason) = match obstacle {
        // It is ready, but has not answered the question about its root keys.
        Obstacle::Server(Server {
            name,
            state: State::Ready,
            ..
        }) => (Some(name), format!("{name} has not reported its root keys")),
        Obstacle::Server(server) => (Some(&server.name), upgrade::reason(obstacle)),
        Obstacle::Counting | Obstacle::Repair(_) => (None, upgrade::reason(obstacle)),
    };
    let waiting = format!("gabion admin root rotate --dir {} --wait 10m", word(dir));
    NextStep {
        server: server.cloned(),
        help: Some(upgrade::advice(obstacle, &waiting)),
        ..NextStep::new(
            Action::Wait,
            format!("the rotation cannot continue yet: {reason}"),
            None,
        )
    }
}

fn install_on_master(directory: &Directory, master: &Server) -> Result<NextStep, Error> {
    directory.require_known(Role::Master, master)?;
    let command = script(directory, ["master", &master.host])?;
    Ok(NextStep::install("both root keys", master, command))
}

fn install_on_chunkserver(directory: &Directory, server: &Server) -> Result<NextStep, Error> {
    let (role, id) = (Role::Chunkserver, server.name.clone());
    directory.require_known(role, server)?;
    directory.issue(&[Identity { role, id }])?;
    let command = script(directory, ["chunkserver", &server.host, &server.name])?;
    Ok(NextStep::install("a new key", server, command))
}

fn replace_own_key(directory: &Directory, operator: &Operator, own: Identity) -> Result<NextStep, Error> {
    let new = directory.key_of(&own);
    directory.issue(&[own])?;
    let command = operator
        .config()
        .key_file
        .as_deref()
        .map(|old| format!("cp {} {}", word(&new), word(old)));
    let message = format!("replace your own key with {}", new.display());
    Ok(NextStep::new(Action::ReplaceOwnKey, message, command))
}

/// Issues a new key for every client and operator that the masters know, unless its key is revoked.
async fn issue_known_keys(directory: &Directory, operator: &Operator) -> Result<(), Error> {
    let keys = operator.keys().await?.keys.into_iter();
    let valid = keys.filter(|key| !key.is_revoked && matches!(key.identity.role, Role::Client | Role::Operator));
    directory.issue(&Vec::from_iter(valid.map(|key| key.identity)))
}

fn replace_keys<'a>(directory: &Directory, holders: impl Iterator<Item = &'a Identity>) -> NextStep {
    let holders = Vec::from_iter(holders.map(Identity::to_string)).join(", ");
    let message = format!(
        "give clients and operators their new keys from {}, and restart their mounts and gateways. These have been active \
         within the last day, and have not used a new key yet: {}. To continue without them, run `gabion admin root retire \
         --force`",
        directory.keys().display(),
        printable(&holders)
    );
    NextStep::new(Action::ReplaceKeys, message, None)
}

fn retire(directory: &Directory, are_old_keys_idle: bool) -> NextStep {
    let message = format!(
        "make sure that every copy of an old key has been replaced with its successor from {}. Then retire the old root key, \
         which you cannot undo",
        directory.keys().display()
    );
    let force = if are_old_keys_idle { "" } else { " --force" };
    NextStep::new(
        Action::Retire,
        message,
        Some(format!("gabion admin root retire{force} --apply")),
    )
}

/// Writes the script, and returns the command that runs it with `arguments`.
fn script<'a>(directory: &Directory, arguments: impl IntoIterator<Item = &'a str>) -> Result<String, Error> {
    let script = word(&directory.write_script()?);
    Ok(arguments
        .into_iter()
        .fold(script, |line, argument| format!("{line} {}", shell_word(argument))))
}

fn word(path: &Path) -> String {
    shell_word(&path.to_string_lossy())
}
