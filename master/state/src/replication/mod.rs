//! Chunks and their replicas.
//!
//! | module | subject |
//! |---|---|
//! | `chunks`, `chunk_lookup` | allocation, seals, references and garbage; queries about them |
//! | `replicas` | changing the replica count of a file |
//! | [`repair`] | adding and dropping replicas in the background |
//! | [`balance`], `moves` | moving replicas from full chunkservers to emptier ones |
//! | [`inventory`] | replicas that chunkservers hold but no row names |

pub mod balance;
pub(super) mod chunk_lookup;
pub(super) mod chunks;
pub mod inventory;
pub(super) mod moves;
pub mod repair;
pub(super) mod replicas;
