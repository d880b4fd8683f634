//! Backups of the masters' state as they lie in a directory **[format]**. The command line writes them, and masters restore
//! them.
//!
//! ```text
//! lock               locked exclusively while a backup is written, and shared while one is read
//! manifests/000012   one for each complete backup; it is written last
//! files/<SHA-256>    the files of a RocksDB checkpoint, shared by all backups that contain them
//! ```
//!
//! | module | what it holds |
//! |---|---|
//! | `manifest` | the list of a backup's files, as text |
//! | `directory` | finds and reads backups, and checks their files |

mod directory;
mod manifest;

pub use directory::{BackupDirectory, BackupError, hash_file};
pub use manifest::Manifest;
