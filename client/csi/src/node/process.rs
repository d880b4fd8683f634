//! One `gabion-mount` process.

use std::io;
use std::process::Stdio;
use std::time::Instant;

use gabion_client::ErrorCode;
use gabion_protocol::output::note;
use procfs_core::FromRead as _;
use procfs_core::process::Stat;
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::{Child, ChildStderr, Command};
use tokio::sync::watch;

use crate::status::{Code, Status};

#[derive(Debug, Clone, PartialEq, Eq)]
enum Phase {
    Starting,
    /// It has reached the cluster and the volume, and waits for its predecessor to hand the mount over.
    Waiting,
    /// It serves the mount or, if it is a standby, has claimed it.
    Serving,
    /// The process has exited. If it never served, this is what it printed.
    Ended(String),
}

pub(super) struct MountProcess {
    /// It is reaped only after it is dropped, so its process id is never reused before then.
    child: Child,
    phase: watch::Receiver<Phase>,
    pub(super) started: Instant,
}

impl MountProcess {
    /// Runs `command`, and copies its log to ours, with `label` before each line.
    pub(super) fn start(command: &mut Command, label: String) -> io::Result<Self> {
        let mut child = command.stdin(Stdio::null()).stderr(Stdio::piped()).spawn()?;
        let (sender, phase) = watch::channel(Phase::Starting);
        tokio::spawn(follow(child.stderr.take().expect("it is piped"), label, sender));
        Ok(Self {
            child,
            phase,
            started: Instant::now(),
        })
    }

    pub(super) fn is_serving(&self) -> bool {
        *self.phase.borrow() == Phase::Serving && !self.has_ended()
    }

    pub(super) fn is_waiting(&self) -> bool {
        *self.phase.borrow() == Phase::Waiting
    }

    /// A killed mount may keep a thread until its successor answers the kernel, so this looks at the main thread.
    pub(super) fn has_ended(&self) -> bool {
        let stat = self
            .child
            .id()
            .and_then(|id| Stat::from_file(format!("/proc/{id}/stat")).ok());
        matches!(*self.phase.borrow(), Phase::Ended(_)) || stat.is_some_and(|stat| stat.state == 'Z')
    }

    /// Returns whether the process has exited because the cluster refuses the volume's key or lacks its directory.
    pub(super) fn was_refused(&self) -> bool {
        let refusals = [ErrorCode::NotFound, ErrorCode::WrongKey, ErrorCode::WrongRole];
        refusals.into_iter().any(|refusal| self.has_exited_with(refusal))
    }

    /// Returns whether the process has exited because it can only replace the mount, which another process still holds.
    pub(super) fn was_incompatible(&self) -> bool {
        // Other errors have the same exit code.
        self.has_exited_with(ErrorCode::Exists)
            && matches!(&*self.phase.borrow(), Phase::Ended(output) if output.contains("cannot take over the mount"))
    }

    fn has_exited_with(&self, error: ErrorCode) -> bool {
        let options = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
        let code = self
            .pid()
            .and_then(|pid| waitid(WaitId::Pid(pid), options).ok()??.exit_status());
        code == Some(error.exit_code().into())
    }

    fn pid(&self) -> Option<Pid> {
        Pid::from_raw(self.child.id()? as i32)
    }

    /// Waits until the process serves its mount.
    pub(super) async fn serving(&self) -> Result<(), Status> {
        match self
            .wait_for(|phase| matches!(phase, Phase::Serving | Phase::Ended(_)))
            .await
        {
            Some(Phase::Ended(output)) => Err(Code::Unavailable.because(format!("gabion-mount has exited: {output}"))),
            _ => Ok(()),
        }
    }

    /// Sends `signal`, and waits for the process to exit.
    pub(super) async fn end(&self, signal: Signal) {
        if !self.has_ended() && self.pid().is_some_and(|pid| kill_process(pid, signal).is_ok()) {
            self.wait_for(|phase| matches!(phase, Phase::Ended(_))).await;
        }
    }

    async fn wait_for(&self, is_awaited: fn(&Phase) -> bool) -> Option<Phase> {
        let mut phase = self.phase.clone();
        phase.wait_for(is_awaited).await.ok().map(|phase| phase.clone())
    }
}

async fn follow(stderr: ChildStderr, label: String, phase: watch::Sender<Phase>) {
    let (mut lines, mut output) = (BufReader::new(stderr).split(b'\n'), Vec::new());
    while let Ok(Some(line)) = lines.next_segment().await {
        let line = String::from_utf8_lossy(&line);
        note(format_args!("{label}: {line}"));
        if ["mounted ", "resumed ", "holding "]
            .iter()
            .any(|verb| line.starts_with(verb))
        {
            phase.send_replace(Phase::Serving);
        } else if *phase.borrow() != Phase::Serving {
            if line.starts_with("waiting for the running mount") {
                phase.send_replace(Phase::Waiting);
            }
            output.push(line.trim().to_owned());
        }
    }
    phase.send_replace(Phase::Ended(output.join("; ")));
}
