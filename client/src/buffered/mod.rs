//! Buffers for programs that read and write in small pieces. The mount and the Python package share them, and they are no
//! part of the stable API.

mod editor;
mod read_ahead;
mod write_buffer;

pub use crate::write::Draft;
pub use editor::Editor;
pub use read_ahead::ReadAhead;
pub use write_buffer::{Overlay, WriteBuffer};

/// The memory at which a buffer of changes is flushed automatically.
pub(crate) const BUFFER_BYTES: usize = 16 << 20;
/// The approximate memory that a buffered write takes in addition to its data.
pub(crate) const WRITE_OVERHEAD_BYTES: usize = 128;
