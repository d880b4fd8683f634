//! The request layer of a master: accepts connections, checks the role of each peer, and turns requests into logged
//! commands and reads.
//!
//! Nothing is decided here that another master must know: decisions are [`crate::state::Command`]s in the log. What
//! is here lives in memory and may be lost: connections, the fleet's heartbeats, keys that are derived when needed.
//!
//! | file | what it does |
//! |---|---|
//! | `run` | starts and stops a master |
//! | `listen` | accepts connections, within limits |
//! | `connection` | reads the requests of a connection and answers them concurrently |
//! | `http` | what the HTTP port shows: readiness, metrics, the overview |
//! | `roles` | which role may send which request |
//! | `command` | carries a client's command out: placement, one log entry, signed tokens in the answer |
//! | `records` | appends that chunkservers forward in batches for the writers of one file |
//! | `placement` | chooses chunkservers for new chunks, and waits while there are too few |
//! | `query` | reads |
//! | `open_files` | where the bytes of files are; open ones are found whatever their names are |
//! | `chunk` | reports on one chunk, and has it checked and repaired first |
//! | `heartbeat` | chunkservers' registrations, heartbeats and orders |
//! | `probes` | connects to advertised addresses as a client would, and finds masters that are not members |
//! | `admission` | refuses copies of running chunkservers, and empty directories that may hide unmounted disks |
//! | `order_results` | logs what chunkservers report of their orders |
//! | `suspect_replicas` | orders to re-read the replicas that readers reported as damaged |
//! | `scrub` | the progress of chunkservers' scrubs, and requests to begin one |
//! | `disks` | the state of chunkservers' disks, and requests to drain one |
//! | `inventory` | compares the replicas that chunkservers report with the rows |
//! | `highest_ids` | keeps new ids above all that chunkservers report |
//! | `admin` | operators' requests |
//! | `recovery` | copies of the state for backups, the work after a restore, and masters that are behind their chunkservers |
//! | `audit` | an event for each change that an operator makes |
//! | `health` | checks the cluster's health once a second, logs what has changed, and mutes findings |
//! | `overview` | the overview of the cluster, on any master |
//! | `events` | logs and reads events |
//! | `conditions` | admin states of chunkservers; a change is checked against their replicas before it is logged |
//! | `leader` | what only the leader does: the first commands of a cluster, state time |
//! | `addresses` | records the new addresses of masters that have moved |
//! | `settings` | the settings in effect, warnings about the configuration, and operators' changes |
//! | `levels` | the cluster's feature level: what is refused below it, and how it rises |
//! | `peer_heartbeats` | collects from the other masters how long chunkservers have been silent |
//! | `repair` | the leader's search for unhealthy chunks, and its orders to replicate them |
//! | `balance` | the leader's moves of replicas from full chunkservers to emptier ones |
//! | `compaction` | the leader's replacement of many small chunks by one large chunk |
//! | `rounds` | the pace of repair, balance and compaction |
//! | `reclaim` | frees removed data early while chunkservers lack space |
//! | `unhealthy_chunks` | lists chunks with too few, damaged or unreachable replicas for operators |
//! | `space` | free space on the masters' disks: watched, and commands that need more are refused when it is low |
//! | `access` | signs tokens for chunks and tickets for connections |
//! | `shared` | the state of a running master, and what all of these need |
//! | `memory` | what a master keeps in memory of these tasks, one file for each topic |
//!
//! Files above `shared` in this table use it, it uses `memory` and `access`, and none of these knows what is above.
//!
//! Invariants: a command's answer leaves only after a majority has it synced; orders to remove replicas leave only after a read
//! barrier; every queue and every number of requests under way is bounded, and requests beyond a limit are refused with `Busy`.

mod access;
mod addresses;
mod admin;
mod admission;
mod audit;
mod balance;
mod chunk;
mod command;
mod compaction;
mod conditions;
mod connection;
mod disks;
mod events;
mod health;
mod heartbeat;
mod highest_ids;
mod http;
mod inventory;
mod leader;
mod levels;
mod listen;
mod memory;
mod metadata;
mod open_files;
mod order_results;
mod overview;
mod peer_heartbeats;
mod placement;
mod probes;
mod programs;
mod query;
mod reclaim;
mod records;
mod recovery;
mod repair;
mod roles;
mod rounds;
mod run;
mod salvage;
mod scrub;
mod settings;
mod shared;
mod space;
mod suspect_replicas;
mod unhealthy_chunks;

pub use run::{Running, StartError, start};

#[cfg(test)]
mod tests;
