//! The encodings of the types whose bytes differ from their fields **[format]**.
//!
//! Postcard identifies a field by its position, so these types could not get new fields on the wire. Their bytes are permanent, because
//! logs, stored replies and the journals of mounts contain them. Only this module knows where a later field is encoded.
//!
//! | module | field | encoded as |
//! |---|---|---|
//! | [`errors`] | the cause of an error | its code together with its retry delay |
//! | [`errors`] | the step that has failed | the beginning of the message: `cannot STEP: REASON` |
//! | [`hints`] | the salvage hint of a chunk | a list in front of the write request |
//! | [`metadata`] | the computed fields of an entry | extended attributes whose names begin with a NUL |
//! | [`modes`] | the umask, and whether a mode was chosen | the upper bits of the mode |
//! | [`requirements`] | the requirements of an edit | entries in its list of attribute changes |

mod errors;
mod hints;
mod metadata;
mod modes;
pub(super) mod requirements;
