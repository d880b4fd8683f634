//! The changes that only a mount makes.
//!
//! | module | subject |
//! |---|---|
//! | `mutations` | lists of edits that carry their sender's time |
//! | `hard_links` | further names for a file |
//! | `new_files` | FIFOs, sockets and devices; files that begin without a name |
//! | `exchange` | swapping two entries |
//! | `sharing` | copying a range into an existing file by reference |

pub(super) mod exchange;
pub(super) mod hard_links;
pub(super) mod mutations;
pub(super) mod new_files;
pub(super) mod sharing;
