//! The functions of the C library that the simulation replaces, except those for disks.

mod clocks;
mod descriptors;
mod directories;
mod locks;
mod machine;
pub(crate) mod sockets;
mod threads;
