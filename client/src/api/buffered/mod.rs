//! Buffers for programs that read and write in small pieces. The mount and the Python package share them, and they are no
//! part of the stable API.

mod editor;

pub use crate::data::read::ReadAhead;
pub use crate::data::write::Draft;
pub use crate::data::write::write_buffer::{Overlay, WriteBuffer};
pub use editor::Editor;

use crate::{Client, CreateOptions, Error, FsPath};

impl Draft {
    /// Begins a file.
    ///
    /// # Errors
    /// As [`Client::create`].
    pub async fn create(client: &Client, path: &FsPath, options: CreateOptions) -> Result<Box<Self>, Error> {
        Self::new(client.create(path, options).await?, path).await
    }
}
