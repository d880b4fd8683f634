//! The connection of this server to the masters: registration, heartbeats, orders, state time, and how to reach other servers.
//!
//! One task per master keeps a connection and sends heartbeats on it. So a master that hangs delays only its own heartbeats, and
//! a new leader knows this server already. The first tasks are for the masters of the configuration; every reply names all
//! masters, so that one that was added later gets heartbeats as well. Orders come with the replies and are executed by one
//! worker.
//!
//! Invariants: an order is followed only if its epoch is at least the highest ever seen, and that epoch is durable before
//! anything is dropped, except on a full disk; a confirmation is repeated until a leader has answered a heartbeat that carried
//! it. If all disks are full, a restart may forget the epoch. Then a deposed leader may be followed once more, until the next one
//! sends orders: it can only repeat drops that are in the log for good.

mod addresses;
mod chunks;
mod classes;
mod clock;
mod disk_speeds;
mod disks;
mod handle;
mod heartbeats;
mod inventory;
mod pace;
mod paths;
mod pending;
mod program;
mod recheck;
mod repaired;
mod reports;
mod restored;
mod revocations;
mod route;
mod scrub;
mod stripes;
mod tls;
mod traffic;
mod unrecorded;
mod wall_clock;

pub use clock::StateClock;
pub use handle::{Masters, MastersOptions};
