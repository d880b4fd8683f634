//! What each request does, in the terms of the client library.
//!
//! | module | requests |
//! |---|---|
//! | [`tables`] | none: what is open |
//! | [`metadata`] | attributes, extended attributes, free space |
//! | [`lookup`] | looking up a name |
//! | [`nested_mounts`] | none: failing a lookup without detaching what is mounted below it |
//! | [`export`] | looking up a file handle |
//! | [`names`] | creating and linking |
//! | [`removal`] | removing |
//! | [`renaming`] | renaming and exchanging |
//! | [`sticky`] | none: who may remove or rename an entry that has just been replaced |
//! | [`listing`] | reading directories |
//! | [`opening`] | opening files, with or without `O_CREAT` |
//! | [`past`] | none: who may read a snapshot |
//! | [`retries`] | other calls by path whose file is replaced meanwhile |
//! | [`content`] | reading and changing files |
//! | [`extended`], [`acls`] | extended attributes, and the ACLs among them |
//! | [`room`] | free space |
//! | [`fetching`] | none: small files that will probably be read next |
//! | [`copying`] | copying a range by sharing its chunks |
//! | [`locks`] | locking, unlocking and closing files |
//! | [`notices`] | none: what other clients have changed |
//! | [`resuming`] | none: what is open across a restart |
//!
//! The kernel checks permissions. They are not checked again here, so a file that was created without the right to
//! write can be written through its first handle. Only snapshots need a further check.

mod acls;
mod content;
mod copying;
mod export;
mod extended;
mod fetching;
mod listing;
mod locks;
mod lookup;
mod metadata;
mod names;
mod nested_mounts;
mod notices;
mod opening;
mod past;
mod removal;
mod renaming;
mod resuming;
mod retries;
mod room;
mod sticky;
mod tables;
pub(crate) mod whiteout;

pub(crate) use copying::RangeCopy;
pub(crate) use names::new_file;
pub(crate) use opening::Creation;
pub(crate) use tables::Filesystem;
