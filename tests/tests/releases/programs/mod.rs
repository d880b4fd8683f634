//! Commands, configuration files and scripts written for any release keep working, and keep their meaning.
//!
//! The files beside this one record what the programs of the releases accepted and answered:
//!
//! | file | what it holds | test |
//! |---|---|---|
//! | `commands.txt` | commands, their other names, flags, and words that flags take | [`flags`] |
//! | `defaults.txt` | the default values of flags | [`flags`] |
//! | `metrics.txt` | names, types and labels of metrics | [`metrics`] |
//! | `master.toml`, `chunkserver.toml` | every setting, with another value than its default | [`settings`] |
//! | `*-defaults.toml` | what a file with nothing but the necessary came to | [`settings`] |
//! | `session*.txt` | what a user of each release did with a cluster, with exit codes, HTTP routes and the fields of JSON documents | [`session`] |
//!
//! **Never change or remove a line of these files.** A later release adds its own lines, and a session file of its own. If
//! you rename something, keep the old name beside the new one; this suite checks that the old one still works.

mod flags;
mod metrics;
mod session;
mod settings;
