//! The requests that the mount has yet to read or to answer.

use std::collections::{BTreeMap, VecDeque};

use parking_lot::{Condvar, Mutex};
use rustix::io::{Errno, Result};
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use super::wire::{Answer, Body, Opcode, body};
use crate::workload::next_number;

const HEADER_BYTES: usize = 40;

/// The process behind a request. The default stands for the kernel itself.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Caller {
    pub(super) uid: u32,
    pub(super) gid: u32,
    pub(super) pid: u32,
}

impl Caller {
    pub(super) fn is_root(self) -> bool {
        self.uid == 0
    }
}

pub(super) struct Channel {
    unread: Mutex<VecDeque<Vec<u8>>>,
    arrived: Condvar,
    unanswered: Mutex<BTreeMap<u64, oneshot::Sender<Result<Answer>>>>,
    /// Cancelled when the mount's process has ended.
    pub(super) ended: CancellationToken,
}

impl Channel {
    pub(super) fn new(ended: CancellationToken) -> Self {
        Self {
            unread: Mutex::default(),
            arrived: Condvar::new(),
            unanswered: Mutex::default(),
            ended,
        }
    }

    /// Queues a request. The caller need not wait for the answer.
    pub(super) fn send(
        &self,
        caller: Caller,
        opcode: Opcode,
        node: u64,
        Body(arguments): Body,
    ) -> oneshot::Receiver<Result<Answer>> {
        let (id, (sender, receiver)) = (next_number(), oneshot::channel());
        tracing::trace!(target: "fuse", id, ?opcode, node, ?caller, "request");
        let request = body()
            .u32s([(HEADER_BYTES + arguments.len()) as u32, opcode as u32])
            .u64s([id, node])
            .u32s([caller.uid, caller.gid, caller.pid, 0])
            .bytes(&arguments);
        if !matches!(opcode, Opcode::Forget) {
            self.unanswered.lock().insert(id, sender);
        }
        self.unread.lock().push_back(request.0);
        self.arrived.notify_one();
        receiver
    }

    /// Blocks a thread of the mount until there is a request for it.
    pub(super) fn receive(&self) -> Vec<u8> {
        let mut unread = self.unread.lock();
        self.arrived.wait_while(&mut unread, |unread| unread.is_empty());
        unread.pop_front().expect("the queue is not empty")
    }

    pub(super) fn answer(&self, id: u64, answer: Result<Answer>) {
        tracing::trace!(target: "fuse", id, bytes = ?answer.as_ref().map(|answer| answer.0.len()), "answer");
        let waiting = self.unanswered.lock().remove(&id);
        let _ = waiting.expect("the mount answers each request once").send(answer);
    }

    /// Runs a system call, which fails as soon as the mount's process has ended.
    pub(super) async fn while_connected<T>(&self, call: impl Future<Output = Result<T>>) -> Result<T> {
        self.ended
            .run_until_cancelled(Box::pin(call))
            .await
            .unwrap_or(Err(Errno::NOTCONN))
    }
}
