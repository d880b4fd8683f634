//! Checks that concurrent operations on names are linearizable. The system tests and the simulation share this crate.
//!
//! [`Dice`] chooses operations, and [`ask`] carries them out. [`must_be_serial`] then searches for an order in which the
//! model, a [`Tree`], gives the same answers.

mod calls;
mod checker;
mod dice;
mod model;

pub use calls::{ask, everything};
pub use checker::{Record, must_be_serial};
pub use dice::Dice;
pub use model::{Op, Seen, Shape, Told, Tree, bits};
