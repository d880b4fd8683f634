//! How file data is checked, encoded and described where it is stored.

pub mod checksum;
pub mod classes;
pub mod erasure;
pub mod hint;
pub mod inventory;
