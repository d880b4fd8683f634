//! Hidden attributes, which no copy or restore can carry, and changes that apply only if an inode is unchanged.
//!
//! Released programs match on `Precondition` and construct [`ChangeOptions`], so neither can grow. Both features therefore
//! use attribute names that contain a NUL, which no ordinary attribute can have.

use crate::messages::master::{AttributeChange, AttributeFilter, ChangeOptions, Metadata};

/// The feature level from which the masters store hidden attributes and report the revision of an inode.
pub const LEVEL_HIDDEN_ATTRIBUTES: u32 = 4;

/// Begins the name of a hidden attribute **[format]**.
///
/// A hidden attribute is set and removed like any other, but only [`AttributeFilter::Named`] returns it, and the masters never copy
/// it. A program that copies or restores "all attributes" therefore neither sets nor removes it. The hidden attributes of an
/// inode have a size limit of their own.
pub const HIDDEN_PREFIX: &str = "\0hidden:";

/// The name of a computed attribute whose value changes with the content, the attributes, the names and the quota of an inode, but
/// not with the entries of a directory **[format]**. Only [`AttributeFilter::Named`] returns it.
///
/// An edit that sets this attribute stores nothing. Instead, it requires that the inode at its place still has that value.
pub const REVISION_ATTRIBUTE: &str = "\0revision";

impl AttributeFilter {
    /// Returns the filter for the attributes `names`, and for the revision that [`ChangeOptions::if_unchanged`] needs.
    #[must_use]
    pub fn with_revision<N: Into<String>>(names: impl IntoIterator<Item = N>) -> Self {
        let names = names.into_iter().map(Into::into);
        Self::Named(names.chain([REVISION_ATTRIBUTE.to_owned()]).collect())
    }
}

impl Metadata {
    /// Returns whether this was read with [`AttributeFilter::with_revision`] from a cluster that has reached
    /// [`LEVEL_HIDDEN_ATTRIBUTES`].
    #[must_use]
    pub fn has_revision(&self) -> bool {
        self.attribute(REVISION_ATTRIBUTE).is_some()
    }
}

impl ChangeOptions {
    /// Also requires that the inode `found` is at the place, and has not changed in any way since it was read. Otherwise the change
    /// fails with [`crate::ErrorCode::PreconditionFailed`]. This adds no condition unless [`Metadata::has_revision`] is true.
    #[must_use]
    pub fn if_unchanged(mut self, found: &Metadata) -> Self {
        let condition = found.attribute(REVISION_ATTRIBUTE).map(|value| AttributeChange::Set {
            name: REVISION_ATTRIBUTE.to_owned(),
            value: value.to_vec(),
        });
        self.attributes.changes.extend(condition);
        self
    }
}
