//! Tests of the client in virtual time, against fake servers that speak the real protocol and misbehave on demand.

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
