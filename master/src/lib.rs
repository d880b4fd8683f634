//! The master of a Gabion cluster: a member of the Raft group that holds the namespace, the chunk map and the client
//! sessions. `ARCHITECTURE.md` describes the modules.

mod check_directory;
mod cluster_command;
pub mod config;
mod first_commands;
mod heartbeat_rows;
pub mod keys_command;
pub mod program;
pub mod recovery;
mod replica_digests;
pub mod server;
mod server_rows;
mod settings;
