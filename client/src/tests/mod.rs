//! The client against masters and chunkservers made up in this process, which speak the real protocol over real
//! sockets and misbehave on demand.

mod appends;
mod bandwidth;
mod chunk_pools;
mod fakes;
mod masters;
mod memory;
mod network;
mod reads;
mod renames;
mod waiting;
mod writes;
