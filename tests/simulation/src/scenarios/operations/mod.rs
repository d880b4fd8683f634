//! Findings, expiring and revoked access, and the mistakes that operators make.

mod access;
mod health;
pub(super) mod steps;
mod unmounted;

use crate::run::Scenario;
use access::*;
use health::*;
use unmounted::*;

pub(crate) const ALL: &[Scenario] = scenarios![
    a_chunkserver_refuses_an_expired_token,
    revocation_stops_forwarded_appends_and_reads,
    a_revoked_chunkserver_receives_no_replicas,
    a_mute_holds_under_the_next_leader_until_it_gets_worse,
    a_late_scrub_ends_with_a_pass,
    a_firewall_that_starts_to_drop_packets_is_noticed,
    a_chunkserver_that_joins_is_never_lost,
    no_write_is_acknowledged_while_no_disk_is_mounted,
    what_one_server_writes_beneath_its_mount_point_has_other_replicas,
    dead_disks_are_replaced_one_after_the_other,
    a_number_whose_disks_are_back_is_not_removed,
];
