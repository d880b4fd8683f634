//! Open files.
//!
//! | module | task |
//! |---|---|
//! | [`view`] | pure: what the file looks like here, and whether the kernel's pages agree |
//! | [`batch`] | the changes that go to the cluster together |
//! | [`changes`], [`allocation`] | storing a batch; storing the change that `fallocate` makes |
//! | [`open`] | what all handles of a file share: its view, and its queue of batches |
//! | [`reader`] | the stored content, and its holes |
//! | [`read_turns`] | reading a file that another client has just truncated |
//! | [`write_flags`] | pure: the writes that append, or do not, because of a flag of `pwritev2` |
//! | [`handle`] | one `open` of a program |
//! | [`handle_counts`] | how many handles of each kind a file has |

mod allocation;
mod batch;
mod changes;
mod handle;
mod handle_counts;
mod open;
mod read_turns;
mod reader;
pub(crate) mod space;
mod view;
mod write_flags;

pub(crate) use batch::{Edit, EditOptions};
pub(crate) use changes::Changes;
pub(crate) use handle::Handle;
pub(crate) use open::{OpenFile, OpenFiles};
pub(crate) use read_turns::ReaderId;
