//! Partial network failures: work continues without an error, locks survive, and health names the culprit.

mod chunkservers;
mod lanes;
mod links;
mod masters;
mod site;

use crate::run::Scenario;
use chunkservers::*;
use lanes::*;
use masters::*;

pub(crate) const ALL: &[Scenario] = scenarios![
    a_distant_chunkserver_is_named,
    a_chunkserver_that_loses_packets_is_named,
    a_chunkserver_that_loses_large_packets_is_named,
    chains_avoid_a_broken_link_between_two_chunkservers,
    a_client_that_cannot_reach_two_chunkservers_uses_the_other_three,
    a_chunkserver_may_lose_power_without_closing_its_connections,
    restarts_and_pauses_cause_no_finding_about_the_network,
    one_transfer_outruns_the_limit_on_each_connection,
    a_deaf_leader_is_replaced,
    a_leader_that_no_client_reaches_gives_way,
    a_leader_that_no_chunkserver_reaches_gives_way,
    a_leader_that_reaches_only_masters_gives_way,
    a_distant_leader_gives_way,
    a_leader_that_loses_packets_gives_way,
    a_leader_that_loses_large_packets_gives_way,
    a_mute_follower_causes_no_election,
    a_follower_that_no_client_reaches_is_named,
    only_the_majority_works_when_the_network_splits,
    a_new_client_finds_the_leader_and_reports_truthfully_what_it_cannot_reach,
];
