//! Storage classes: which replicas belong on SSDs, and how they get there.
//!
//! Only the policies are rows. The leader derives each chunk's class from them, and chunkservers list what is on their SSDs. All
//! of that may be outdated or lost, so it only ever breaks ties and causes moves. It never makes a replica missing or surplus.
//!
//! | module | subject |
//! |---|---|
//! | [`chunk_set`] | a compact set of chunks |
//! | [`view`] | what the other planners know about classes |
//! | [`wishes`] | the class that a policy asks for |
//! | [`sweep`] | finds the replicas that are in the wrong class |
//! | [`moves`] | moves such replicas to other servers |
//! | [`survey`] | counts the bytes of a tree by class |

pub mod chunk_set;
pub mod moves;
pub mod survey;
pub mod sweep;
#[cfg(test)]
pub(crate) mod tests;
pub mod view;
pub mod wishes;
