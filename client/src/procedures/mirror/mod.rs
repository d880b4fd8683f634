//! Mirrors: a directory of one cluster that follows a directory of another.
//!
//! [`create`] registers both ends, and [`update`] copies the changes. [`plan_switch`] and [`promote`] change the roles. The clusters
//! store all progress, so you can repeat each of these after an interruption.

mod end;
mod existing;
mod pages;
mod pieces;
mod pipeline;
mod rounds;
mod switch;
mod window;

pub use end::{End, adopt, create, list};
pub use gabion_protocol::messages::master::mirrors::{MirrorInfo, MirrorRole, MirrorSnapshot, MirrorState};
pub use rounds::{Report, abandon_round, check_promotion, promote, roll_back, update};
pub use switch::{Goal, Stage, SwitchPlan, plan_switch};
