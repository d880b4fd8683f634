//! The tasks that run without a request. Most of them run only on the leader.
//!
//! | module | subject |
//! |---|---|
//! | `leader` | logs the first commands of a cluster, and advances state time |
//! | `repair` | finds unhealthy chunks, and orders new replicas |
//! | `balance` | moves replicas from full chunkservers to emptier ones |
//! | `compaction` | replaces many small chunks with one large chunk |
//! | `encoder` | turns replicated chunks into erasure-coded stripes |
//! | `rounds` | sets the rate of repair, balance and compaction |
//! | `reclaim` | deletes removed data early while chunkservers are short of space |
//! | `health` | checks the cluster's health once a second, and logs the changes |
//! | `probes` | connects to advertised addresses as a client would |
//! | `addresses` | records the new addresses of masters that have moved |
//! | `space` | watches the free space on the masters' disks |

pub(super) mod addresses;
pub(super) mod balance;
pub(super) mod compaction;
pub(super) mod encoder;
pub(super) mod health;
pub(super) mod leader;
pub(super) mod probes;
pub(super) mod reclaim;
pub(super) mod repair;
pub(super) mod rounds;
pub(super) mod space;
