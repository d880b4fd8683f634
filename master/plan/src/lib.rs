//! Pure planners: they read a view of the cluster and return what should be done; tasks of the leader propose it.
//!
//! | file | plans |
//! |---|---|
//! | [`placement`] | which chunkservers get the replicas of a new chunk, or one more replica of an old one |
//! | [`draw`] | the same for new chunks in a large cluster, from a few servers that are drawn at random |
//! | [`balance`] | which replicas move from full chunkservers to emptier ones |
//! | [`classes`] | which replicas move between SSDs and hard disks |
//! | [`cluster_view`] | what they all see: chunkservers and chunks, and which replicas count |
//! | [`repair`] | which replicas of sealed chunks are made, abandoned and dropped |
//! | [`damaged`] | when repair falls back on the intact blocks of damaged replicas |
//! | `racks` | which chunks need a replica in another rack |
//! | [`inventory`] | what differs between the replicas that a chunkserver lists and the rows |
//! | [`compaction`] | for which small extents of a file one large chunk is made |
//! | [`erasure`] | which chunks are encoded and where, and what repair does about stripes |
//! | [`clocks`] | whose wall clock is wrong |
//! | [`events`] | which events the findings of an overview call for |
//! | [`hardware`] | which chunkservers share a machine or a disk |
//! | [`hold_back`] | for which chunkservers repair waits, because they have failed together |
//! | [`paths`] | which hosts are to blame for bad network paths, and how to avoid them |
//! | [`recount`] | when all chunks are counted again |
//! | [`replacements`] | whether a chunkserver with empty directories may take over a known name |
//! | [`room`] | how much space has to be freed so that new chunks fit |
//! | [`search`] | finds the chunks that need repair, in bounded steps |
//! | [`slow_disks`] | which disks are much slower than others of their kind, and when they are avoided |
//! | [`trash`] | which entries the trash gives up, so that it never fills the cluster |
//! | [`verified_replicas`] | for which replicas of a chunkserver others may be dropped |

pub mod balance;
pub mod classes;
pub mod clocks;
pub mod cluster_view;
pub mod compaction;
pub mod damaged;
pub mod draw;
pub mod erasure;
pub mod events;
pub mod hardware;
pub mod hold_back;
pub mod inventory;
pub mod paths;
pub mod placement;
mod racks;
pub mod recount;
pub mod repair;
pub mod replacements;
pub mod room;
pub mod search;
pub mod slow_disks;
pub mod trash;
pub mod verified_replicas;
