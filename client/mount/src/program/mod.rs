//! The program `gabion-mount`. It parses its arguments, handles signals, and leaves the rest to the library.

pub(crate) mod args;
pub(crate) mod background;
pub(crate) mod helper;
