//! Finds masters whose addresses have changed, and records their new addresses in the membership.
//!
//! An address only says where to look. The handshake proves a peer's cluster, id and directory, so a wrong address can never
//! make one master count as another. That is the split brain which openraft's manual warns of when addresses change.
//!
//! | file | what it does |
//! |---|---|
//! | `book` | keeps what masters report about themselves, and every address at which a peer might be found |
//! | `exchange` | exchanges these reports between all masters, with or without a leader |
//! | `choice` | decides whether a reported address replaces the recorded one |
//! | `record` | the leader probes a reported address, and changes the membership |

pub(crate) mod book;
mod choice;
pub(crate) mod exchange;
pub(crate) mod record;
