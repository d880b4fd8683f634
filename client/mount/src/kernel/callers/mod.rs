//! The threads that send requests, and the system calls that they are making.

mod calls;
mod threads;

use crate::posix::nodes::Node;
pub(crate) use calls::{CallerId, Calls, Retry, Rival};
pub(crate) use threads::{SystemCall, parse_proc, program_of, until_scheduled};

/// A thread that waits for the answer to its request.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Caller {
    /// The thread is unknown if it is outside the mount's PID namespace, as it can be if the mount runs in a container.
    pub(crate) thread: Option<u32>,
    pub(crate) user: u32,
    /// Its primary group, unless the mount allows ID mapping.
    pub(crate) group: Option<u32>,
}

impl Caller {
    /// Identifies this caller in a request about `name` in `directory`.
    pub(crate) fn id(self, directory: Node, name: &str) -> CallerId {
        self.thread
            .map_or_else(|| CallerId::Unknown(directory, name.into()), CallerId::Thread)
    }
}
