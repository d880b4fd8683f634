//! Addresses for servers that a test starts.
//!
//! A port that was free a moment ago can be another's by the time a server listens: the system gives it to a connection, or
//! to the test beside this one. Every address of 127.0.0.0/8 is this machine, and connections leave from 127.0.0.1: on
//! another one all ports are free and stay so.

use std::net::{Ipv4Addr, UdpSocket};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU32, Ordering};

/// The addresses are divided into this many blocks, and each test process uses one.
const BLOCKS: u32 = 4096;

/// The number of this process's block, and the socket that keeps other processes from taking it.
static BLOCK: LazyLock<(u32, UdpSocket)> = LazyLock::new(|| {
    // Starting at the process id avoids the block of the last process, whose servers may still be ending.
    let mut blocks = (0..BLOCKS).map(|tried| (std::process::id() + tried) % BLOCKS);
    let claimed = blocks.find_map(|block| Some((block, UdpSocket::bind((address(block, 0, 251), 7000)).ok()?)));
    claimed.expect("a block of loopback addresses is free")
});

/// Returns the address `host` in one of the eight networks of `block`.
fn address(block: u32, network: u32, host: u32) -> Ipv4Addr {
    Ipv4Addr::from((127 << 24) | ((64 + block % 128) << 16) | ((block / 128 * 8 + network) << 8) | host)
}

/// A loopback address that nothing else on this machine uses, until a process has asked for 2,000 more. Clusters that tests
/// borrow may live as long as the process, so a whole run must need fewer.
pub(crate) fn own_loopback() -> String {
    static COUNT: AtomicU32 = AtomicU32::new(0);
    let count = COUNT.fetch_add(1, Ordering::Relaxed);
    address(BLOCK.0, count / 250 % 8, 1 + count % 250).to_string()
}
