//! Chunkservers and their replicas.
//!
//! | module | subject |
//! |---|---|
//! | `servers` | the registration of chunkservers, and their reports of dropped and damaged replicas |
//! | [`conditions`] | admin states: drained, in maintenance or removed |
//! | [`repair`] | adding and dropping replicas in the background |
//! | [`balance`] | moving replicas from full chunkservers to emptier ones |
//! | [`inventory`] | replicas that chunkservers hold but no row names |

pub mod balance;
pub mod conditions;
pub mod inventory;
pub mod repair;
pub(crate) mod servers;
