//! Hidden attributes, which no copy or restore can carry.

/// Begins the name of a hidden attribute **[format]**.
///
/// A hidden attribute is set and removed like any other, but only a query that names it returns it, and the masters never copy
/// it. A program that copies or restores "all attributes" therefore neither sets nor removes it. The hidden attributes of an
/// inode have a size limit of their own.
pub const HIDDEN_PREFIX: &str = "\0hidden:";

/// Begins the name of a *stamp* **[format]**. When such a hidden attribute is set, the masters store the current revision as its value,
/// in eight big-endian bytes. Compare it with [`crate::messages::master::Metadata::path_revisions`] to learn whether a file has been at
/// its path ever since.
pub const STAMP_PREFIX: &str = "\0hidden:stamp.";

/// The attribute of a delete marker that names the operation which has removed the file **[format]**. It has the number that an entry of
/// the trash would have, in eight big-endian bytes. The marker that a rename leaves has none. The masters show it for an old version
/// too, where it names the operation that has replaced that.
pub const MARKER_OPERATION: &str = "\0hidden:operation";

/// The attribute of a delete marker with the modification time that the file's directory had before the removal **[format]**. It has an
/// encoded [`crate::messages::master::FileTime`].
pub const MARKER_DIRECTORY_TIME: &str = "\0hidden:directory-time";

/// The attribute of a versioned directory with the latest time at which one of its deleted old versions was still current **[format]**.
/// It has the milliseconds since 1970, in eight big-endian bytes. The masters set it from feature level 6 on.
pub const VERSIONS_LOST_UNTIL: &str = "\0hidden:versions.lost-until";

/// The attribute that the masters show for an old version, with the inode number of the directory that it has left. That number has eight
/// big-endian bytes.
pub const VERSION_DIRECTORY: &str = "\0hidden:directory";

/// The attribute that the masters show for an old version which is a copy of a file that has lived on. It has the inode number of that
/// file in eight big-endian bytes, and then in two bytes how many names the file had.
pub const VERSION_ORIGINAL: &str = "\0hidden:original";
