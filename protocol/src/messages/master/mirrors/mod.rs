//! Mirrors: directories that follow a directory of another cluster **[format]**.

mod changes;
mod condition;
mod requests;
mod state;
mod takeover;

pub use changes::{
    ChangePage, ContentChange, ContentEnd, Cursor, EntryChange, NewFile, Node, NodeKind, Placement, Reversal, Span,
    Step, TreeChange,
};
pub use condition::{DamagePage, DamagedRange, Displacement, LostExtent, MirrorCondition, Observation, Replacement};
pub use requests::{
    MirrorAction, MirrorAnswer, MirrorCommand, MirrorQuery, NewMirror, REPAIRED_COPIES_MAX, RoundAction,
};
pub use state::{MirrorEnd, MirrorInfo, MirrorPeer, MirrorRole, MirrorSnapshot, MirrorState, Round, RoundKind};
pub use takeover::{
    Gap, GuestS3Key, Item, ItemKey, ItemKind, ItemPage, Omission, Readiness, S3Place, SealedPage, SentPin,
    TAKEOVER_ITEMS_MAX, TakeoverAction,
};

/// The most ends of mirrors in one cluster. Every command reads the list of the read-only ones.
pub const MIRRORS_MAX: usize = 256;
/// The most bytes in the name of a mirror.
pub const MIRROR_NAME_BYTES_MAX: usize = 64;
/// The number of inodes that [`RoundAction::Reserve`] reserves.
pub const MIRROR_INODES: u64 = 4096;
/// The beginning of the names of the directories in which a target keeps the snapshots and retained versions that a round has removed.
pub const KEPT_PREFIX: &str = ".kept-";
