//! Fixed scenarios for file data, in which a server fails or a period expires at a particular step.

mod appends;
mod balance;
mod busy_disks;
mod classes;
mod compaction;
mod disks;
mod erasure;
mod expiry;
mod file;
mod inventory;
mod readers;
mod reclaim;
mod repair;
mod retries;
mod scrub;
pub(super) mod steps;
mod transfers;
mod upkeep;
mod writes;

use crate::run::Scenario;
use appends::*;
use balance::*;
use busy_disks::*;
use classes::*;
use compaction::*;
use disks::*;
use erasure::*;
use expiry::*;
use inventory::*;
use readers::*;
use reclaim::*;
use repair::*;
use retries::*;
use scrub::*;
use transfers::*;
use upkeep::*;
use writes::*;

pub(crate) const ALL: &[Scenario] = scenarios![
    every_record_appears_once_while_servers_fail,
    a_record_of_unknown_outcome_appears_at_most_once,
    an_empty_server_fills_up_despite_failovers_and_a_stop,
    replicas_move_between_disks_only_while_rebalancing_runs,
    many_writers_queue_for_busy_disks,
    queued_writers_use_a_server_that_has_returned,
    large_chunks_do_not_fill_the_ssd_beside_a_dying_hard_disk,
    idle_writers_make_room_for_those_that_queue,
    a_disk_with_a_long_queue_is_not_taken_for_a_hung_one,
    a_stream_leaves_a_disk_that_hangs,
    a_dying_disk_is_named_and_avoided_until_it_recovers,
    a_server_uses_its_dying_disk_only_for_the_last_replica,
    new_replicas_and_shards_begin_in_their_class,
    files_age_within_their_servers_despite_power_cuts_and_a_failover,
    full_ssds_spill_over_and_snapshots_make_way,
    replicas_change_servers_for_their_class_and_rebalancing_leaves_them_there,
    compaction_survives_the_crash_of_a_builder,
    compaction_is_invisible_despite_a_failover,
    a_file_is_compacted_while_it_grows,
    an_overwritten_sparse_file_shrinks_to_its_data,
    a_cluster_forms_and_stores_a_file_on_hard_disks,
    failed_syncs_during_a_start_do_not_damage_a_master,
    a_master_with_a_damaged_name_stops,
    a_scrub_gets_a_damaged_chunk_in_the_log_repaired,
    a_power_cut_brings_no_dropped_replica_back,
    lost_data_and_parity_are_rebuilt,
    hung_servers_do_not_stop_a_read_of_a_stripe,
    the_leader_crashes_at_each_step_of_a_stripe,
    a_source_crashes_at_each_step_of_a_stripe,
    a_target_crashes_at_each_step_of_a_stripe,
    the_power_fails_at_each_step_of_a_stripe,
    a_stripe_with_too_few_shards_is_unreadable_until_one_returns,
    a_write_lease_lasts_only_while_it_is_renewed,
    leaders_with_wrong_clocks_expire_nothing,
    a_client_follows_the_clock_of_the_leader_when_it_is_corrected,
    an_emptied_server_is_filled_again,
    many_unknown_replicas_stay_until_an_operator_accepts_them,
    outdated_masters_delete_nothing_that_they_have_forgotten,
    no_replica_is_dropped_for_one_that_an_old_disk_lacks,
    ten_missing_replicas_among_many_are_found,
    a_reader_keeps_its_file_through_renames_and_removal,
    a_reader_of_a_snapshot_stays_in_it,
    replaced_files_give_way_to_new_ones,
    an_upload_takes_the_space_of_a_removed_file_from_its_reader,
    a_slow_reader_finishes_a_replaced_file,
    a_removed_file_leaves_the_disks_unless_it_is_open,
    a_copy_survives_the_crash_of_its_target,
    a_copy_survives_the_crash_of_its_source_and_the_leader,
    last_replicas_are_repaired_first,
    last_replicas_are_repaired_first_under_another_leader,
    frequent_elections_do_not_delay_repair,
    a_degraded_file_is_topped_up,
    repair_passes_over_a_damaged_source,
    a_reader_refuses_a_damaged_block,
    maintenance_holds_repair_back_until_it_expires,
    replicas_follow_the_count_of_their_file,
    an_impatient_writer_leaves_out_the_server_whose_disk_hangs,
    discarded_chunk_pools_do_not_grow,
    a_scrub_resumes_after_a_crash,
    a_scrub_yields_to_clients,
    transfers_survive_the_failure_of_one_of_three_servers,
    an_upload_outlasts_a_pause_shorter_than_its_stall_timeout,
    one_replica_is_not_enough_unless_requested,
    a_single_master_reports_too_few_servers,
    restarts_delete_nothing,
    a_late_drop_spares_a_newer_replica,
    log_cleaning_keeps_live_chunks_through_a_power_cut,
    only_garbage_leaves_the_disks,
    appends_run_once_although_their_replies_are_lost,
    a_leader_without_a_majority_acknowledges_no_append,
    nothing_that_waits_for_a_hung_disk_counts_as_stored,
    an_index_recovers_from_a_lack_of_space,
];
