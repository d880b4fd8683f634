//! What is logged and what is answered **[format]**.
//!
//! | module | subject |
//! |---|---|
//! | [`command`] | the entries of the Raft log |
//! | [`client_command`] | the commands of clients, and the table of their rules |
//! | `plans` | the commands that the leader plans in the background |
//! | [`reply`], `refusal` | the outcome of a command, or the rule that forbade it |

pub mod client_command;
pub mod command;
pub(super) mod plans;
pub(super) mod refusal;
pub mod reply;
