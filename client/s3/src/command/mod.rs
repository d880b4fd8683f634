//! The command line and its two commands.

pub(crate) mod args;
mod import;
pub(crate) mod keys_command;
pub(crate) mod secrets;
pub(crate) mod serve_command;
