//! Fixed scenarios in which masters stop, hang or are cut off.

mod failover;
mod leases;
mod mirrors;
mod mounts;
mod operators;
mod schedules;
pub(super) mod steps;
mod versions;

use crate::run::Scenario;
use failover::*;
use leases::*;
use mirrors::*;
use mounts::*;
use operators::*;
use schedules::*;
use versions::*;

pub(crate) const ALL: &[Scenario] = scenarios![
    a_crashed_leader_is_not_noticed,
    a_leader_that_is_cut_off_silently_is_not_noticed,
    a_leader_that_only_clients_reach_is_not_noticed,
    a_leader_that_only_one_other_hears_is_replaced,
    a_leader_whose_disk_hangs_is_replaced,
    a_follower_catches_up_by_snapshot,
    a_command_runs_once_across_a_failover,
    a_repeated_grant_does_not_undo_its_withdrawal,
    a_grant_from_an_earlier_term_is_refused,
    a_change_of_members_succeeds_although_its_leader_crashes,
    a_snapshot_expires_on_time_despite_a_failover_and_wrong_clocks,
    a_snapshot_stays_locked_when_all_clocks_jump,
    a_snapshot_that_a_mount_holds_up_is_reported,
    a_leader_that_hung_serves_nothing_old,
    a_leader_that_was_suspended_serves_nothing_old,
    a_leader_with_a_longer_lease_serves_nothing_old,
    a_silent_mount_delays_only_its_directories_and_only_once,
    a_mount_never_waits_for_its_own_leases,
    a_new_leader_honours_the_leases_of_a_silent_mount,
    leases_hide_no_change_while_mounts_hang_and_leaders_crash,
    healthy_mounts_delay_neither_a_writer_nor_a_failover,
    versions_survive_a_failover_and_a_jump_of_all_clocks,
    a_mirror_fails_back_despite_interruptions_and_a_failover,
];
