//! The leader's end of the channel to each mount. `docs/design/channel.md` explains the protocol.
//!
//! | module | subject |
//! |---|---|
//! | `polls` | keeps a poll waiting until one of its topics has news |
//! | `outbox` | repeats a message until the mount acknowledges it |
//! | `watchers` | decides which mounts get a notice about a change |
//! | `notices` | tells `watchers` what each mount may have cached |

mod notices;
pub(super) mod outbox;
mod polls;
pub(super) mod watchers;
