//! The lowest layer: what is stored, and the transaction in which a command reads and changes it.
//!
//! | module | subject |
//! |---|---|
//! | [`key`], [`rows`] | the kinds of rows **[format]**, and access to their bytes |
//! | `tx`, `invocation` | the transaction, and the description of its command |
//! | `hooks` | the points at which the core calls the features |
//! | [`client_command`] | the commands of clients **[format]**, and the table of their rules |
//! | [`reply`], `refusal` | the outcome of a command, or the rule that forbade it **[format]** |
//! | `deadlines` | the work that is due at a tick |
//! | [`restored`] | the facts about the last restore |
//! | `assertions` | the checks of each command's changes |

pub(crate) mod assertions;
pub mod client_command;
pub(crate) mod deadlines;
pub(crate) mod hooks;
pub(crate) mod invocation;
pub mod key;
pub(crate) mod refusal;
pub mod reply;
pub mod restored;
pub mod rows;
pub(crate) mod tx;
