//! The threads that send requests, and the system calls that they are making.

mod calls;

use std::sync::LazyLock;

use crate::nodes::Node;
pub(crate) use calls::{CallerId, Calls, Retry, Rival};

/// A thread that waits for the answer to its request.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Caller {
    /// The thread is unknown if it is outside the mount's PID namespace, as it can be if the mount runs in a container.
    pub(crate) thread: Option<u32>,
    pub(crate) user: u32,
}

impl Caller {
    /// Identifies this caller in a request about `name` in `directory`.
    pub(crate) fn id(self, directory: Node, name: &str) -> CallerId {
        self.thread
            .map_or_else(|| CallerId::Unknown(directory, name.into()), CallerId::Thread)
    }
}

/// Returns a `file` about `thread` from `/proc`, unless the mount cannot see that thread.
pub(crate) async fn read_proc(thread: Option<u32>, file: &str) -> Option<String> {
    // Requests number threads as our own PID namespace does. The `/proc` of an outer namespace lists several ids.
    static IS_OWN_PROC: LazyLock<bool> = LazyLock::new(|| {
        let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
        let ids = status.lines().find_map(|line| line.strip_prefix("NSpid:"));
        ids.is_some_and(|ids| ids.split_whitespace().count() == 1)
    });
    let path = format!("/proc/{}/{file}", thread.filter(|_| *IS_OWN_PROC)?);
    Some(String::from_utf8_lossy(&tokio::fs::read(path).await.ok()?).into_owned())
}
