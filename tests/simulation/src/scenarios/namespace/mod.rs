//! Quotas, copies of trees and the trash, while clients and leaders crash and leases expire.

mod drafts;
mod quotas;
mod steps;
mod trash;
mod trees;

use crate::run::Scenario;
use drafts::*;
use quotas::*;
use trash::*;
use trees::*;

pub(crate) const ALL: &[Scenario] = scenarios![
    writers_that_race_never_pass_a_quota,
    the_reservation_of_a_killed_client_is_released,
    a_draft_matches_its_model_though_the_leader_dies,
    the_trash_expires_on_time,
    churn_never_fills_the_cluster,
    a_full_cluster_gives_up_the_oldest_entries,
    an_emptied_trash_leaves_the_disks_though_the_leader_dies,
    a_copy_shows_one_moment_of_what_others_write,
    a_copy_whose_client_is_killed_leaves_nothing,
];
