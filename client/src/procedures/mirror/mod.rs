//! Mirrors: a directory of one cluster that follows a directory of another.
//!
//! [`create`] registers both ends, and [`update`] copies the changes. [`repair()`] fetches lost data. [`plan_switch`] and
//! [`promote`] change the roles. The clusters store all progress, so you can repeat each of these after an interruption.
//!
//! [`take_over`] adds keys and settings to the rounds. [`readiness()`] and [`begin_rehearsal`] show whether people could work at the target.

mod comparison;
mod end;
mod existing;
mod pages;
mod paths;
mod pieces;
mod pipeline;
mod readiness;
mod rehearsal;
mod repair;
mod replicas;
mod rollback;
mod rounds;
mod service;
mod switch;
mod takeover;
mod window;

pub use end::{End, adopt, create, list};
pub use gabion_protocol::messages::master::mirrors::{
    Displacement, Gap, MirrorCondition, MirrorInfo, MirrorRole, MirrorSnapshot, MirrorState, Readiness, S3Place,
};
pub use readiness::{readiness, takeover_gaps};
pub use rehearsal::{begin_rehearsal, end_rehearsal, rehearsal_directory};
pub use repair::{Repairs, damaged_files, repair};
pub use rounds::{Report, abandon_round, check_promotion, promote, roll_back};
pub use service::{pull, update, watch};
pub use switch::{Goal, Stage, SwitchPlan, plan_switch};
pub use takeover::{guest_s3_keys, s3_place, take_over, withdraw_guest_s3_key};
