//! Mirrors: a source reports the changes between two snapshots, and a target applies them. See `docs/design/mirrors.md`.
//!
//! | module | task |
//! |---|---|
//! | [`ends`] | finds and lists the ends |
//! | `roles` | creates ends, and changes their roles |
//! | `bases` | takes and releases the snapshots |
//! | [`changes`], `spans` | compare two snapshots |
//! | `nodes` | reads and sets the attributes that are copied |
//! | `rounds` | begins, advances and ends a round |
//! | `entries`, `content` | apply one step |
//! | `losses` | records which versions a round has removed or replaced |
//! | `pending` | keeps unfinished entries private, and raises numbers of replicas |
//! | `outside_links` | separates the hard links that lead out of the directory |
//! | `sharing` | gives a file the content that it has in a snapshot |
//! | `quota` | checks a round against the quotas |
//! | `retained`, `rescue` | find the locked versions that a round harms, and copy them |
//! | `kept` | moves what a round must not delete out of the directory |
//! | [`condition`] | records and reports problems |
//! | [`damage`] | lists and replaces lost data |
//! | [`takeover`] | hands keys and settings to the target |
//!
//! Invariants: between rounds, a target equals its base; the cursor changes in the same log entry as the tree, so each step is applied
//! exactly once; a round deletes no inode before all its steps are applied.

mod bases;
pub mod changes;
pub mod condition;
mod content;
pub mod damage;
pub mod ends;
mod entries;
mod kept;
mod losses;
mod nodes;
mod outside_links;
mod pending;
pub(crate) mod quota;
mod rescue;
mod retained;
pub(crate) mod roles;
mod rounds;
mod sharing;
mod spans;
pub mod takeover;

/// A command begins no further step after it has changed this many rows **[format]**, because other commands wait meanwhile.
const ROWS_MAX: usize = 2000;
