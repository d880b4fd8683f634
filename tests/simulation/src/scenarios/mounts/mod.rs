//! Fixed scenarios with real mounts and a real gateway.

mod calls;
mod channel;
mod evictions;
mod leases;
mod quotas;
mod steps;
mod write_back;

use crate::run::Scenario;
use calls::*;
use channel::*;
use evictions::*;
use leases::*;
use quotas::*;
use write_back::*;

pub(crate) const ALL: &[Scenario] = scenarios![
    two_mounts_agree_on_names_and_permissions,
    cached_pages_follow_the_writes_of_another_mount,
    a_gateway_and_a_mount_share_files_across_restarts,
    a_write_is_refused_by_the_quota_above_any_name,
    a_file_that_stays_open_does_not_hide_a_full_quota_from_the_next_open,
    a_recall_waits_for_the_queue,
    a_snapshot_that_a_mount_holds_up_is_reported,
    a_directory_with_snapshots_is_delegated_between_them,
    a_queue_never_removes_a_directory_with_snapshots,
    a_queue_is_stored_once_although_its_answer_is_lost,
    a_late_return_does_not_end_a_newer_delegation,
    a_mount_that_is_cut_off_loses_its_lock_and_its_changes,
    a_late_answer_does_not_revive_an_evicted_mount,
    a_suspended_mount_does_not_answer_from_a_lost_delegation,
    a_mount_that_has_lost_its_queue_fails_and_stores_nothing,
    a_mount_is_not_confirmed_while_it_is_being_evicted,
    an_eviction_does_not_outlast_its_term,
    a_silent_mount_delays_only_its_directories_and_only_once,
    a_mount_never_waits_for_its_own_leases,
    a_mounted_directory_opens_at_once_without_a_notice,
    a_new_leader_honours_the_leases_of_a_silent_mount,
    leases_hide_no_change_while_mounts_hang_and_leaders_crash,
    healthy_mounts_delay_neither_a_writer_nor_a_failover,
    an_idle_mount_polls_rarely_and_resumes_at_once,
    an_idle_mount_keeps_its_lock_and_hears_of_changes,
    a_mount_gets_new_leases_although_it_could_not_return_the_old_ones,
];
