//! Writes, reads and removes chunks.
//!
//! | module | subject |
//! |---|---|
//! | `placement` | chooses the disk for a new chunk |
//! | `write` | describes new replicas and their packets |
//! | `open_chunk`, `write_small` | writes a stream into the log or into its own file; writes whole chunks into the log |
//! | `file`, `data_dirs` | the file of a large chunk; the directories of these files |
//! | `lock` | lets one operation at a time change a chunk |
//! | `lookup` | finds a chunk on the disks of a server |
//! | `read`, `load` | reads sealed chunks with their stored CRCs; brings their files into the page cache |
//! | `checked`, `block_repair` | reads the intact blocks of a damaged replica; rewrites its bad blocks |
//! | `moves` | moves replicas to another disk of the same server |
//! | `handle_cache`, `page_cache`, `open_files` | cached records and handles; the kernel's cache; files that async code uses |
//! | `removal`, `dropped` | drops replicas on the masters' order; remembers recent drops |

pub(super) mod block_repair;
pub(super) mod checked;
pub(super) mod data_dirs;
pub(super) mod dropped;
pub(super) mod file;
pub(super) mod handle_cache;
mod load;
pub(super) mod lock;
pub(super) mod lookup;
pub(super) mod moves;
pub(super) mod open_chunk;
pub(super) mod open_files;
pub(super) mod page_cache;
pub(super) mod placement;
pub(super) mod read;
pub(super) mod removal;
pub(super) mod write;
pub(super) mod write_small;
