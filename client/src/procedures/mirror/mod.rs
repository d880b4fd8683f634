//! Mirrors: a directory of one cluster that follows a directory of another.
//!
//! [`create`] registers both ends, and [`update`] copies the changes. [`repair()`] fetches lost data. [`plan_switch`] and
//! [`promote`] change the roles. The clusters store all progress, so you can repeat each of these after an interruption.

mod end;
mod existing;
mod pages;
mod pieces;
mod pipeline;
mod repair;
mod rollback;
mod rounds;
mod service;
mod switch;
mod window;

pub use end::{End, adopt, create, list};
pub use gabion_protocol::messages::master::mirrors::{
    Displacement, MirrorCondition, MirrorInfo, MirrorRole, MirrorSnapshot, MirrorState,
};
pub use repair::{Repairs, damaged_files, repair};
pub use rounds::{Report, abandon_round, check_promotion, promote, roll_back};
pub use service::{pull, update, watch};
pub use switch::{Goal, Stage, SwitchPlan, plan_switch};
