//! Fixed scenarios in which masters stop, hang or are cut off.

mod failover;
mod leases;
mod operators;
pub(super) mod schedules;
mod shares;
mod slow_disks;
pub(super) mod steps;

use crate::run::Scenario;
use failover::*;
use leases::*;
use operators::*;
use schedules::*;
use shares::*;
use slow_disks::*;

pub(crate) const ALL: &[Scenario] = scenarios![
    a_crashed_leader_is_not_noticed,
    a_leader_that_is_cut_off_silently_is_not_noticed,
    a_leader_that_only_clients_reach_is_not_noticed,
    a_leader_that_only_one_other_hears_is_replaced,
    a_leader_whose_disk_hangs_is_replaced,
    masters_with_slow_syncs_elect_a_leader_and_keep_it,
    five_masters_with_syncs_of_seconds_elect_a_leader_and_keep_it,
    one_slow_follower_delays_a_failover_only_by_its_syncs,
    a_leader_with_a_slow_disk_stays_while_a_follower_restarts,
    new_masters_on_hard_disks_recycle_their_logs_without_a_restart,
    small_changes_overtake_the_copies_of_a_greedy_key,
    overload_outlasts_the_timeout_and_fails_nothing,
    a_hung_log_is_not_taken_for_overload,
    top_shows_who_has_done_what_and_where,
    a_cap_slows_only_its_key_and_outlasts_the_leader,
    a_lower_share_yields_to_other_keys,
    leases_are_renewed_behind_a_backlog_of_capped_commands,
    a_follower_catches_up_by_snapshot,
    a_command_runs_once_across_a_failover,
    a_repeated_grant_does_not_undo_its_withdrawal,
    a_grant_from_an_earlier_term_is_refused,
    a_transfer_to_a_dead_master_causes_no_election,
    a_change_of_members_succeeds_although_its_leader_crashes,
    an_old_client_reaches_each_master_that_the_status_names,
    a_snapshot_expires_on_time_despite_a_failover_and_wrong_clocks,
    a_leader_that_hung_serves_nothing_old,
    a_leader_that_was_suspended_serves_nothing_old,
    a_leader_with_a_longer_lease_serves_nothing_old,
];
