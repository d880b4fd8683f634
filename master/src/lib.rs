//! The master of a Gabion cluster: a member of the Raft group that holds the namespace, the chunk map and the client
//! sessions. `ARCHITECTURE.md` describes the modules.

mod blocking;
mod check_directory;
mod cluster_command;
pub mod config;
mod first_commands;
pub mod fleet;
mod grant_rows;
pub mod keys_command;
pub mod plan;
pub mod program;
pub mod raft;
pub mod recovery;
mod replica_digests;
pub mod roots;
pub mod server;
mod server_rows;
mod settings;
pub mod space;
pub mod state;
pub mod store;
mod timer;
