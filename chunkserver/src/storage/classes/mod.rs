//! The SSDs and the hard disks of one server.
//!
//! | module | subject |
//! |---|---|
//! | `room` | how well a disk suits a chunk |
//! | `report` | the space of each class, and the replicas on SSDs |
//! | `moves` | moves a replica to the other class |

mod moves;
mod report;
pub(super) mod room;
#[cfg(test)]
mod tests;
