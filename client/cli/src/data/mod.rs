//! The verbs that read or change the content of files.

pub(crate) mod change;
pub(crate) mod content;
pub(crate) mod head;
mod sparse;
pub(crate) mod tail;
