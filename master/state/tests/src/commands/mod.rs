//! Rules that hold for all commands.

mod exactly_once;
mod hostile;
mod limits;
