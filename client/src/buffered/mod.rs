//! Buffers for programs that read and write in small pieces. The mount and the Python package share them, and they are no
//! part of the stable API.

mod editor;
mod read_ahead;
mod write_buffer;

pub use editor::Editor;
pub use read_ahead::ReadAhead;
pub use write_buffer::{Overlay, WriteBuffer};
