//! Uploads, changes and copies of files, and compaction.

mod changes;
mod chunk_pools;
mod compaction;
mod copies;
mod holes;
mod lifecycle;
mod patches;
mod resumable;
mod upload_targets;
