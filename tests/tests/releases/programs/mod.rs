//! Commands, configuration files and scripts written for 0.4.0 keep working, and keep their meaning.
//!
//! The files beside this one record what its programs accepted and answered:
//!
//! | file | what it holds | test |
//! |---|---|---|
//! | `commands.txt` | commands, their other names, flags, and words that flags take | [`flags`] |
//! | `defaults.txt` | the default values of flags | [`flags`] |
//! | `metrics.txt` | names, types and labels of metrics | [`metrics`] |
//! | `master.toml`, `chunkserver.toml` | every setting, with another value than its default | [`settings`] |
//! | `*-defaults.toml` | what a file with nothing but the necessary came to | [`settings`] |
//! | `names.md` | the identifiers in the manual | `project::identifiers` |
//! | `examples/*.rs` | the Rust examples in the manual | [`examples`] |
//! | `sessions/*.txt` | what a user did with a cluster, with exit codes, HTTP routes and the fields of JSON documents | [`session`] |
//!
//! Change a line only for a break that the upgrade notes name. When you release, add what the release has brought.

mod examples;
mod flags;
mod metrics;
mod session;
mod settings;
