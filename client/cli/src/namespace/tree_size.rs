//! How much a command has copied or removed.

use gabion_client::Removed;
use gabion_client::terminal::text;

use crate::records::and_count;

/// Numbers of files, directories and bytes. The library names them after the calls that return them.
pub(crate) type TreeSize = Removed;

/// Adds `more` to `sum`.
pub(crate) fn add(sum: &mut TreeSize, more: TreeSize) {
    sum.files += more.files;
    sum.directories += more.directories;
    sum.bytes += more.bytes;
}

/// Returns a line such as `removed 3 files and 1 directory, 4.0 KiB`.
pub(crate) fn summary(verb: &str, size: &TreeSize) -> String {
    let files = text::count(size.files, "file");
    let directories = and_count(size.directories, "directory");
    format!("{verb} {files}{directories}, {}", text::size(size.bytes))
}
