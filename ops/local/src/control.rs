//! Finds, starts and stops the processes of a node: its server, and the supervisor that is the server's parent.

use std::ffi::OsStr;
use std::fs::File;
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use gabion_client::terminal::Failure;
use gabion_protocol::ErrorCode;
use rustix::process::{FlockType, Pid, Signal, fcntl_getlk, kill_process};
use tokio::io::{AsyncBufReadExt as _, BufReader};

use crate::cluster::{Node, cannot};

/// How long a node may take to end.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);
/// How often a process is looked for that is no child of this one, and so cannot be waited for.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// How many lines of its log are shown for a node that does not start.
const LOG_LINES: usize = 8;

/// How a node is ended.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Stop {
    Gracefully,
    AtOnce,
}

impl Stop {
    /// Returns the signal that asks a supervisor to end its server in this way, and then itself.
    pub(crate) fn request(self) -> Signal {
        match self {
            Self::Gracefully => Signal::TERM,
            Self::AtOnce => Signal::USR1,
        }
    }

    /// Sends `server` the signals that end it in this way.
    pub(crate) fn signal(self, server: Pid) -> rustix::io::Result<()> {
        match self {
            // A process that was paused takes SIGTERM only once it goes on.
            Self::Gracefully => kill_process(server, Signal::TERM).and_then(|()| kill_process(server, Signal::CONT)),
            Self::AtOnce => kill_process(server, Signal::KILL),
        }
    }
}

/// Returns the server of `node` if it runs. Another program that has got its process id does not count.
pub(crate) fn server_of(node: &Node<'_>) -> Option<Pid> {
    let pid = parse_pid(&std::fs::read_to_string(node.pid_file()).ok()?)?;
    let arguments = std::fs::read(format!("/proc/{pid}/cmdline")).ok()?;
    let mut arguments = arguments
        .split(|byte| *byte == 0)
        .map(|argument| Path::new(OsStr::from_bytes(argument)));
    let own = node.own_file().canonicalize().ok()?;
    arguments
        .any(|path| path.is_absolute() && path.canonicalize().is_ok_and(|path| path == own))
        .then_some(pid)
}

/// Returns the supervisor of `node` if it runs: the kernel knows which process holds its lock.
pub(crate) fn supervisor_of(node: &Node<'_>) -> Option<Pid> {
    let file = File::open(node.supervisor_lock()).ok()?;
    fcntl_getlk(&file, &FlockType::WriteLock.into()).ok()??.pid
}

/// Returns whether `node` runs, or is about to be started again.
pub(crate) fn is_active(node: &Node<'_>) -> bool {
    supervisor_of(node).or_else(|| server_of(node)).is_some()
}

fn parse_pid(text: &str) -> Option<Pid> {
    Pid::from_raw(text.trim().parse().ok().filter(|pid| *pid > 0)?)
}

/// Starts `node` unless it runs, and returns its server, which may not listen yet. With `restarts` it is started again
/// whenever it dies.
pub(crate) async fn start(node: &Node<'_>, restarts: bool) -> Result<Pid, Failure> {
    // Two commands that start the node at once take turns.
    let turn = File::open(node.dir()).map_err(cannot("open", &node.dir()))?;
    turn.lock().map_err(cannot("lock", &node.dir()))?;
    if let Some(server) = server_of(node) {
        return Ok(server);
    }
    node.program()?;
    // A supervisor may still wait for its next try, or for a dying server to give up its ports.
    stop(node, Stop::Gracefully).await?;
    let log = File::options()
        .append(true)
        .create(true)
        .open(node.log())
        .map_err(cannot("open", &node.log()))?;
    let spawn = || {
        tokio::process::Command::new(std::env::current_exe()?)
            .args(["supervise", &node.name, "--dir"])
            .arg(&node.cluster.dir)
            .args((!restarts).then_some("--no-restart"))
            // To a service manager, this process speaks for the whole cluster.
            .env_remove("NOTIFY_SOCKET")
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(log)
            .spawn()
    };
    let failed = |error| Failure::local("start the supervisor for", &node.name, &error);
    let mut line = String::new();
    if let Some(output) = spawn().map_err(failed)?.stdout.take() {
        BufReader::new(output).read_line(&mut line).await.map_err(failed)?;
    }
    parse_pid(&line).ok_or_else(|| start_failure(node))
}

/// Returns the failure of a node that ended before it served, with the end of its log.
pub(crate) fn start_failure(node: &Node<'_>) -> Failure {
    Failure::code(
        ErrorCode::Unreachable,
        format!("{} did not start:\n{}", node.name, last_error(node)),
        format!(
            "check its configuration in {}, and read its log with: {}",
            node.config().display(),
            node.cluster.hint(&format!("logs {}", node.name))
        ),
    )
}

/// Returns, indented, the error with which the log of `node` ends, or else its last lines.
pub(crate) fn last_error(node: &Node<'_>) -> String {
    let tail = std::process::Command::new("tail")
        .arg(format!("-n{LOG_LINES}"))
        .arg(node.log())
        .output();
    let tail = tail.map(|tail| tail.stdout).unwrap_or_default();
    let tail = String::from_utf8_lossy(&tail);
    let lines = tail[tail.rfind("error[").unwrap_or(0)..].trim_end().lines();
    lines.map(|line| format!("    {line}")).collect::<Vec<_>>().join("\n")
}

/// Ends `node` so that it stays down, and waits for that. Fails with `Timeout` if it does not end.
pub(crate) async fn stop(node: &Node<'_>, how: Stop) -> Result<(), Failure> {
    let sent = match (supervisor_of(node), server_of(node)) {
        (Some(supervisor), _) => kill_process(supervisor, how.request()),
        // Its supervisor was killed, or it was started by a release that had none.
        (None, Some(server)) => how.signal(server),
        (None, None) => Ok(()),
    };
    match sent {
        Ok(()) | Err(rustix::io::Errno::SRCH) => {}
        Err(error) => return Err(Failure::local("stop", &node.name, &error.into())),
    }
    let began = Instant::now();
    while is_active(node) {
        if began.elapsed() > STOP_TIMEOUT {
            return Err(Failure::code(
                ErrorCode::Timeout,
                format!("{} did not stop within {} s", node.name, STOP_TIMEOUT.as_secs()),
                format!(
                    "check its log in {}, or kill it with: {}",
                    node.log().display(),
                    node.cluster.hint(&format!("kill {}", node.name))
                ),
            ));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    // The supervisor has removed it, if there was one.
    let _ = std::fs::remove_file(node.pid_file());
    Ok(())
}

/// Ends all `nodes` at the same time: there is no order of stopping, as there is none of starting.
pub(crate) async fn stop_all(nodes: &[Node<'_>], how: Stop) -> Result<(), Failure> {
    join_all(nodes.iter().map(|node| stop(node, how)))
        .await
        .into_iter()
        .collect()
}
