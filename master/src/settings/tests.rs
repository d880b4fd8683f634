use std::collections::{BTreeMap, BTreeSet};

use gabion_protocol::locks::LockScope;
use gabion_protocol::messages::master::SettingSource;

use super::table::SETTINGS;
use super::values::{values, with_value};
use super::*;
use crate::config::Config;
use gabion_raft::MasterNode;
use gabion_state::Settings;
use gabion_state::key::{FileDefaults, OperatorSettings};

const FILE: &str = r#"
id = 1
dir = "d"
key_file = "k"
raft_listen = "0.0.0.0:1"
client_listen = "0.0.0.0:2"
members = [{ id = 1, raft = "a:1", client = "a:2" }, { id = 2, raft = "b:1", client = "b:2" }]
"#;

type Pairs<'a> = &'a [(&'a str, &'a str)];

fn owned(pairs: Pairs<'_>) -> BTreeMap<String, String> {
    let owned = pairs.iter().map(|(key, value)| (key.to_string(), value.to_string()));
    owned.collect()
}

fn config(stated: Pairs<'_>) -> Config {
    let mut config = values::with_values(&toml::from_str(FILE).unwrap(), &owned(stated));
    config.given = owned(stated).into_keys().collect();
    config
}

/// Returns a cluster that was created with two replicas, in which operators have set `set`.
fn cluster(set: Pairs<'_>) -> ClusterState {
    ClusterState {
        periods: Settings::default(),
        created: FileDefaults {
            replicas: 2,
            chunk_bytes: 64 << 20,
            trash_ms: 86_400_000,
        },
        created_locks: Some(LockScope::Cluster),
        set: OperatorSettings {
            values: owned(set),
            ..OperatorSettings::default()
        },
        default_access: gabion_protocol::messages::master::DefaultAccess::None,
        timeline: gabion_protocol::ids::Timeline::FIRST,
    }
}

/// Returns m1's survey of that cluster.
fn survey(m1: Pairs<'_>, m2: Pairs<'_>, set: Pairs<'_>) -> Survey {
    Survey::new(&config(m1), [(2, owned(m2))].into(), cluster(set))
}

fn refusal(survey: &Survey, key: &str, value: Option<&str>) -> String {
    let planned = find(key).and_then(|setting| survey.plan(setting, value));
    planned.unwrap_err().report()
}

#[test]
fn every_setting_has_a_row_and_survives_being_written_as_text() {
    let config = config(&[("cluster.max_retention", "9d"), ("raft.keep_log_size", "1GiB")]);
    let values = values(&config);
    let rows: BTreeSet<_> = SETTINGS.iter().map(|setting| setting.key).collect();
    assert_eq!(rows, values.keys().map(String::as_str).collect());
    for (key, text) in &values {
        assert_eq!(values::values(&with_value(&config, key, text).unwrap()), values);
    }
}

#[test]
fn a_command_overrides_the_file_which_overrides_the_default() {
    let file = [
        ("timing.lost", "20s"),
        ("timing.suspect", "2s"),
        ("cluster.replicas", "5"),
    ];
    let survey = survey(&file, &file, &[("timing.lost", "1m"), ("from.a_newer_release", "1")]);
    for (key, value, source) in [
        ("timing.lost", "1m", SettingSource::Command),
        ("timing.suspect", "2s", SettingSource::File),
        ("repair.urgent", "5s", SettingSource::Default),
        ("repair.source", "128MiB", SettingSource::Default),
        ("cluster.replicas", "2", SettingSource::Creation),
    ] {
        let shown = survey.list(Some(find(key).unwrap())).settings.remove(0);
        assert_eq!((shown.value.as_deref(), shown.source), (Some(value), source), "{key}");
    }
}

#[test]
fn input_is_normalised_and_a_repeated_change_is_none() {
    let setting = find(" Timing.Placement-Wait\r\n").unwrap();
    for text in ["60s", "\"1m\"", " 60 s\r\n"] {
        let (_, update) = survey(&[], &[], &[]).plan(setting, Some(text)).unwrap();
        assert_eq!(update.unwrap().value.as_deref(), Some("1m"));
        let again = survey(&[], &[], &[("timing.placement_wait", "1m")]).plan(setting, Some(text));
        assert_eq!(again.unwrap().1, None);
    }
    assert_eq!(survey(&[], &[], &[]).plan(setting, None).unwrap().1, None);
}

#[test]
fn a_reset_default_returns_to_its_value_at_creation_and_leaves_the_others() {
    let set = [("cluster.replicas", "4"), ("cluster.trash", "1s")];
    let survey = survey(&[("cluster.replicas", "5")], &[], &set);
    let (_, update) = survey.plan(find("cluster.replicas").unwrap(), None).unwrap();
    let defaults = update.unwrap().defaults.unwrap();
    assert_eq!((defaults.replicas, defaults.trash_ms), (2, 1000));
}

#[test]
fn a_refusal_names_its_cause() {
    let plain = survey(&[], &[], &[]);
    for (key, value, cause) in [
        ("timing.lots", "5s", "timing.lost"),
        ("", "5s", "gabion admin config list"),
        ("timing.lost", "30", "not a duration"),
        ("timing.lost", "", "not a duration"),
        ("timing.lost", "1500ms", "at least timing.suspect"),
        ("timing.suspect", "16s", "at least timing.suspect"),
        ("repair.source", "1GB", "64MiB"),
        ("repair.source", "0", "at least 1"),
        ("balance.threshold", "51", "1 to 50"),
        ("balance.threshold", "5%", "whole number"),
        ("cluster.replicas", "-1", "whole number"),
        ("cluster.chunk_size", "1000000", "a multiple of"),
        ("timing.session", "1h", "could run twice"),
        ("raft.heartbeat", "100ms", "restart the masters"),
        ("scrub_rate", "1MiB", "that chunkserver and restart it"),
    ] {
        let refusal = refusal(&plain, key, Some(value));
        assert!(refusal.contains(cause), "{key} = {value}: {refusal}");
    }
}

#[test]
fn a_change_must_be_valid_under_every_leader() {
    let uneven = survey(&[("timing.lost", "1m")], &[], &[]);
    assert!(refusal(&uneven, "timing.suspect", Some("30s")).contains("conflicts with the configuration of m2"));
    let both = survey(&[], &[], &[("timing.suspect", "30s"), ("timing.lost", "1m")]);
    assert!(refusal(&both, "timing.lost", None).contains("at least timing.suspect"));
}

#[test]
fn a_file_that_contradicts_a_command_is_reported_and_blocks_only_wrong_values() {
    let survey = survey(&[("timing.lost", "1m")], &[], &[("timing.suspect", "30s")]);
    let warnings = survey.list(None).warnings.join("\n");
    assert!(warnings.contains("the configuration of m2 contradicts"), "{warnings}");
    assert!(survey.plan(find("balance.threshold").unwrap(), Some("7")).is_ok());
    assert!(survey.plan(find("timing.lost").unwrap(), Some("40s")).is_ok());
    assert!(refusal(&survey, "balance.threshold", Some("0")).contains("1 to 50"));
}

#[test]
fn only_values_that_are_ignored_or_depend_on_the_leader_are_reported() {
    let cases: [(Pairs<'_>, Pairs<'_>, Pairs<'_>, &str); _] = [
        (&[], &[], &[], ""),
        (&[("timing.lost", "15s"), ("cluster.replicas", "2")], &[], &[], ""),
        (&[("memory.cache", "1GiB"), ("raft.heartbeat", "100ms")], &[], &[], ""),
        (&[("timing.lost", "1m")], &[], &[("timing.lost", "1m")], ""),
        (
            &[("timing.session", "1h")],
            &[],
            &[],
            "timing.session is configured as 1h on m1, but",
        ),
        (
            &[("cluster.replicas", "3")],
            &[],
            &[],
            "cluster.replicas is configured as 3 on m1, but",
        ),
        (
            &[],
            &[("timing.lost", "9s")],
            &[("timing.lost", "1m")],
            "timing.lost is configured as 9s on m2, but",
        ),
        (
            &[],
            &[("timing.lost", "9s")],
            &[],
            "timing.lost is 15s on m1 and 9s on m2, so",
        ),
        (
            &[("raft.lease_reads", "false")],
            &[],
            &[],
            "raft.lease_reads is false on m1 and true on m2, so",
        ),
    ];
    for (m1, m2, set, expected) in cases {
        let warnings = survey(m1, m2, set).list(None).warnings;
        assert_eq!(warnings.len(), usize::from(!expected.is_empty()), "{warnings:?}");
        assert!(warnings.concat().starts_with(expected), "{warnings:?}");
    }
}

#[test]
fn every_difference_from_the_membership_is_reported() {
    let warnings = |hosts: &[(u64, &str)]| {
        let node = |host| MasterNode {
            raft_address: format!("{host}:1"),
            client_address: format!("{host}:2"),
        };
        let recorded = hosts.iter().map(|(id, host)| (*id, node(host))).collect();
        member_warnings(&config(&[]), &recorded).join("\n")
    };
    assert_eq!(warnings(&[(1, "a"), (2, "b")]), "");
    assert_eq!(warnings(&[]), "", "there is no cluster yet");
    assert!(warnings(&[(1, "x"), (2, "b")]).contains("client address is a:2 in its configuration"));
    assert!(warnings(&[(1, "a"), (2, "x")]).contains("has recorded (raft x:1, clients x:2)"));
    assert!(warnings(&[(1, "a")]).contains("m2, which is not a member"));
    assert!(warnings(&[(1, "a"), (2, "b"), (3, "c")]).contains("does not include m3"));
}

#[test]
fn an_upgraded_cluster_shares_locks_unless_the_setting_says_otherwise() {
    let upgraded = |set: Pairs<'_>| ClusterState {
        created_locks: None,
        ..cluster(set)
    };
    assert_eq!(upgraded(&[]).locks(), LockScope::Cluster);
    assert_eq!(upgraded(&[("cluster.locks", "local")]).locks(), LockScope::Local);
}
