//! The process that runs one node and starts it again when it dies, by the same rules as the systemd units.
//!
//! Its standard error is the node's log. On standard output it prints the process id of its first server, which the command
//! that started it waits for.

use std::fs::File;
use std::io::{self, Write as _};
use std::os::fd::RawFd;
use std::os::unix::process::ExitStatusExt as _;
use std::process::ExitStatus;
use std::time::{Duration, Instant};

use gabion_client::terminal::{Failure, text};
use gabion_protocol::output;
use rustix::fs::{FlockOperation, fcntl_lock};
use rustix::process::{Pid, Signal};
use tokio::signal::unix::{self, SignalKind};

use crate::cluster::{Node, cannot};
use crate::control::{Stop, last_error};

/// The exit codes of what no restart mends: see [`gabion_protocol::process::exit_code`].
const FINAL_EXIT_CODES: [i32; 4] = [2, 3, 4, 6];
const RESTART_DELAY_MIN: Duration = Duration::from_secs(1);
/// The delay doubles up to this, and begins anew once a server has run for as long.
const RESTART_DELAY_MAX: Duration = Duration::from_secs(30);

/// Why a server has ended, as far as its exit status tells.
#[derive(Debug, PartialEq, Eq)]
enum End {
    /// It was asked to.
    Stopped,
    /// It would end in the same way again.
    Refused,
    Died,
}

impl End {
    fn of(status: ExitStatus) -> Self {
        match (status.code(), status.signal().and_then(Signal::from_named_raw)) {
            (Some(0), _) | (_, Some(Signal::TERM | Signal::INT)) => Self::Stopped,
            (Some(code), _) if FINAL_EXIT_CODES.contains(&code) => Self::Refused,
            _ => Self::Died,
        }
    }
}

/// Returns how long to wait before a restart, given the `last` such delay and how long the server `ran` after it.
fn restart_delay(last: Duration, ran: Duration) -> Duration {
    if ran >= RESTART_DELAY_MAX {
        return RESTART_DELAY_MIN;
    }
    (2 * last).clamp(RESTART_DELAY_MIN, RESTART_DELAY_MAX)
}

/// The signals by which other commands ask a supervisor to stop.
struct Requests {
    gracefully: unix::Signal,
    at_once: unix::Signal,
}

impl Requests {
    fn watch() -> io::Result<Self> {
        let watch = |how: Stop| unix::signal(SignalKind::from_raw(how.request().as_raw()));
        Ok(Self {
            gracefully: watch(Stop::Gracefully)?,
            at_once: watch(Stop::AtOnce)?,
        })
    }

    async fn next(&mut self) -> Stop {
        tokio::select! {
            _ = self.gracefully.recv() => Stop::Gracefully,
            _ = self.at_once.recv() => Stop::AtOnce,
        }
    }
}

/// Closes all descriptors except the standard streams. Otherwise the node would hold the pipes and locks of the script that
/// started it for as long as it runs. Call this before the process opens anything of its own.
pub(crate) fn close_inherited_descriptors() {
    let entries = std::fs::read_dir("/proc/self/fd").into_iter().flatten().flatten();
    let open: Vec<RawFd> = entries
        .filter_map(|entry| entry.file_name().to_str()?.parse().ok())
        .collect();
    for descriptor in open.into_iter().filter(|descriptor| *descriptor > 2) {
        // One of them belonged to the listing, and is closed already.
        let _ = nix::unistd::close(descriptor);
    }
}

/// Runs `node` until it is to stay down. Fails if it has a supervisor already, or its program cannot be run.
pub(crate) async fn run(node: &Node<'_>, restarts: bool) -> Result<(), Failure> {
    // In a session of its own, the signals of the user's terminal do not reach the node.
    rustix::process::setsid().map_err(|error| Failure::local("detach from", "the terminal", &error.into()))?;
    // Before the lock, by which others find this process.
    let mut requests = Requests::watch().map_err(|error| Failure::local("install", "signal handlers", &error))?;
    let path = node.supervisor_lock();
    let lock = File::create(&path).map_err(cannot("create", &path))?;
    fcntl_lock(&lock, FlockOperation::NonBlockingLockExclusive)
        .map_err(io::Error::from)
        .map_err(cannot("lock", &path))?;

    let mut delay = Duration::ZERO;
    let last_event = loop {
        let began = Instant::now();
        let Some(status) = run_once(node, &mut requests, delay.is_zero()).await? else {
            break "was stopped on request".to_owned();
        };
        match End::of(status) {
            End::Stopped => break "was stopped by a signal".to_owned(),
            End::Refused => {
                break format!(
                    "failed and will not be restarted, because it would fail again:\n{}",
                    last_error(node)
                );
            }
            End::Died if !restarts => break format!("died ({status})"),
            End::Died => delay = restart_delay(delay, began.elapsed()),
        }
        record(node, &format!("died ({status}); restarting in {}", text::span(delay)));
        if tokio::time::timeout(delay, requests.next()).await.is_ok() {
            break format!("died ({status}); not restarting because a stop was requested");
        }
    };
    record(node, &last_event);
    Ok(())
}

/// Runs the server until it ends. Returns its exit status, or `None` if one of `requests` ended it.
async fn run_once(node: &Node<'_>, requests: &mut Requests, is_first: bool) -> Result<Option<ExitStatus>, Failure> {
    let failed = |error| Failure::local("run", &node.name, &error);
    let mut command = tokio::process::Command::from(node.command()?);
    let mut server = command
        .stdout(io::stderr())
        .kill_on_drop(true)
        .spawn()
        .map_err(failed)?;
    let pid = server
        .id()
        .and_then(|id| Pid::from_raw(id.cast_signed()))
        .expect("a child has an id until it is waited for");
    let line = format!("{pid}\n");
    std::fs::write(node.pid_file(), &line).map_err(cannot("write", &node.pid_file()))?;
    record(node, &format!("was started (pid {pid})"));
    if is_first {
        // If the command that waits for it was interrupted, it has not seen this node and will not stop it: the server ends here.
        output::data(&line).map_err(Failure::stdout)?;
    }
    let mut is_requested = false;
    let status = loop {
        tokio::select! {
            status = server.wait() => break status.map_err(failed)?,
            how = requests.next() => {
                is_requested = true;
                how.signal(pid).map_err(|error| failed(error.into()))?;
            }
        }
    };
    // A file that stays does no harm: its process id is never believed unchecked.
    let _ = std::fs::remove_file(node.pid_file());
    Ok((!is_requested).then_some(status))
}

/// Appends `event` to the cluster's events, after the name of `node`.
fn record(node: &Node<'_>, event: &str) {
    let events = File::options().append(true).create(true).open(node.cluster.events());
    // In one write, because all supervisors append to this file. If it fails, the node matters more.
    let _ = events.and_then(|mut events| events.write_all(format!("{} {event}\n", node.name).as_bytes()));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_units_give_up_at_the_same_exit_codes() {
        let codes = FINAL_EXIT_CODES.map(|code| code.to_string()).join(" ");
        let unit = include_str!("../../packaging/systemd/server.conf");
        assert!(unit.contains(&format!("\nRestartPreventExitStatus={codes}\n")));
    }

    #[test]
    fn a_crash_a_taken_port_and_a_full_disk_are_tried_again() {
        for status in [Signal::ABORT.as_raw(), 1 << 8, 5 << 8, 9 << 8] {
            assert_eq!(End::of(ExitStatus::from_raw(status)), End::Died);
        }
    }

    #[test]
    fn restarts_slow_down_until_a_server_stays_up() {
        let delays = std::iter::successors(Some(Duration::ZERO), |last| Some(restart_delay(*last, Duration::ZERO)));
        let seconds: Vec<_> = delays.skip(1).take(7).map(|delay| delay.as_secs()).collect();
        assert_eq!(seconds, [1, 2, 4, 8, 16, 30, 30]);
        assert_eq!(restart_delay(RESTART_DELAY_MAX, RESTART_DELAY_MAX), RESTART_DELAY_MIN);
    }
}
