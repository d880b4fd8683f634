//! The status page: one answer with its style in it, no script, and nothing from elsewhere.
//!
//! The first screen says how the cluster is, what is wrong and what to do; figures come after that. A state is told by a word
//! and a shape as well as by a colour. Details are pages of their own, because a refresh would fold up what was unfolded.
//!
//! Texts from other machines go through [`gabion_protocol::text::printable`]: maud escapes HTML, but not the characters that
//! turn the direction of text.

mod activity;
mod cluster;
mod events;
mod findings;
mod frame;
mod growth;
mod mirrors;
mod parts;
mod protection;
mod servers;
mod space;

pub(crate) use cluster::cluster;
pub(crate) use events::events;
pub(crate) use findings::help;
pub(crate) use frame::{POLICY, Page, REFRESH_SECONDS, not_found, unavailable};
pub(crate) use servers::{own_disks, server};

#[cfg(test)]
mod tests;
