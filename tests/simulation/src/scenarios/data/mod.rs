//! Fixed scenarios in which chunkservers fail at a particular step.

mod erasure;
mod repair;
mod retries;
pub(super) mod steps;
mod upkeep;
mod writes;

use crate::run::Scenario;
use erasure::*;
use repair::*;
use retries::*;
use upkeep::*;
use writes::*;

pub(crate) const ALL: &[Scenario] = scenarios![
    a_copy_survives_the_crash_of_its_target,
    a_copy_survives_the_crash_of_its_source_and_the_leader,
    last_replicas_are_repaired_first,
    last_replicas_are_repaired_first_under_another_leader,
    frequent_elections_do_not_delay_repair,
    a_degraded_file_is_topped_up,
    repair_passes_over_a_damaged_source,
    a_reader_refuses_a_damaged_block,
    appends_run_once_although_their_replies_are_lost,
    a_leader_without_a_majority_acknowledges_no_append,
    nothing_that_waits_for_a_hung_disk_counts_as_stored,
    an_impatient_writer_leaves_out_the_server_whose_disk_hangs,
    discarded_chunk_pools_do_not_grow,
    an_index_recovers_from_a_lack_of_space,
    restarts_delete_nothing,
    a_late_drop_spares_a_newer_replica,
    log_cleaning_keeps_live_chunks_through_a_power_cut,
    compaction_survives_the_crash_of_a_builder,
    lost_data_and_parity_are_rebuilt,
    hung_servers_do_not_stop_a_read_of_a_stripe,
    the_leader_crashes_at_each_step_of_a_stripe,
    a_source_crashes_at_each_step_of_a_stripe,
    a_target_crashes_at_each_step_of_a_stripe,
    the_power_fails_at_each_step_of_a_stripe,
];
