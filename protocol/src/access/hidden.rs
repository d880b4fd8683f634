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

/// The attribute of a versioned directory with the latest time at which one of its deleted old versions was still current **[format]**.
/// It has the milliseconds since 1970, in eight big-endian bytes. The masters set it from feature level 6 on.
pub const VERSIONS_LOST_UNTIL: &str = "\0hidden:versions.lost-until";

/// The attribute that the masters show for a version that has become old at feature level 6 or later. It is an encoded option. If the trash
/// would have got the file in a directory without versions, that has the time and the [`crate::messages::master::TrashOrigin`] of the entry.
/// It is empty after a rename, a new hard link or a write in place.
pub const VERSION_LOSS: &str = "\0hidden:loss";

/// The attribute that the masters show for an old version which is a copy of a file that has lived on. It has the inode number of that
/// file in eight big-endian bytes, and then in two bytes how many names the file had.
pub const VERSION_ORIGINAL: &str = "\0hidden:original";
