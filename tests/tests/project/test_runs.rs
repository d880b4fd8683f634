//! `ops/test` must lose no test, and must hide neither a failure nor a skip.

#![allow(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use gabion_tests::binaries::unshipped_binary;
use gabion_tests::command::Tool;

/// Returns the names and reasons on a list.
fn entries(list: &str) -> Vec<(String, String)> {
    let text = fs::read_to_string(format!("lists/{list}.txt")).unwrap();
    let lines = text.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    let split = lines.map(|line| line.split_once("  ").unwrap_or_else(|| panic!("no reason: {line}")));
    split
        .map(|(name, reason)| (name.into(), reason.trim().into()))
        .collect()
}

fn system_tests() -> BTreeSet<String> {
    let listing = Tool::new(&std::env::current_exe().unwrap())
        .arg("--list")
        .run()
        .ok()
        .text();
    let names = listing.lines().filter_map(|line| line.strip_suffix(": test"));
    names.map(str::to_owned).collect()
}

/// Returns the tests on a list, and fails if an entry matches none.
fn listed(list: &str, known: &BTreeSet<String>) -> BTreeSet<String> {
    let mut tests = BTreeSet::new();
    for (name, _) in entries(list) {
        let matches = |test: &&String| **test == name || (name.ends_with("::") && test.starts_with(&name));
        assert!(known.iter().any(|test| matches(&test)), "{list}: no test is {name}");
        tests.extend(known.iter().filter(matches).cloned());
    }
    tests
}

fn with_functions(script: &str) -> Tool {
    let script = format!("for file in common test-lists test-report; do source ../ops/lib/$file.sh; done; {script}");
    Tool::new(Path::new("bash")).args(["-c", &script])
}

#[test]
fn every_test_runs_in_exactly_one_phase() {
    let known = system_tests();
    let (real_time, long) = (listed("real-time", &known), listed("long", &known));
    assert_eq!(&real_time & &long, BTreeSet::new());
    let phase = |name: &str, is_long: &str| {
        let script = format!(r#"choose_system_tests "$(cat)"; printf '%s\n' "${{{name}[@]}}""#);
        let input = Vec::from_iter(known.iter().cloned()).join("\n");
        let chosen = with_functions(&script)
            .env("GABION_TEST_LONG", is_long)
            .run_with(input.as_bytes());
        BTreeSet::from_iter(chosen.ok().text().lines().map(str::to_owned))
    };
    let both = &real_time | &long;
    assert_eq!(phase("crowded", ""), &known - &both);
    assert_eq!(phase("crowded", "1"), &known - &both);
    assert_eq!(phase("uncrowded", ""), real_time);
    assert_eq!(phase("uncrowded", "1"), both);
}

#[test]
fn the_scenarios_that_stand_in_for_long_tests_exist() {
    // The error lists all scenarios.
    let simulation = Tool::new(&unshipped_binary("gabion-simulation"));
    let known = simulation.args(["--scenario", "?"]).run().stderr;
    for (test, reason) in entries("long") {
        let scenarios = reason.strip_prefix("simulated by ").into_iter();
        for scenario in scenarios.flat_map(|names| names.split(", ")) {
            assert!(known.lines().any(|name| name == scenario), "{test}: {scenario}");
        }
    }
}

#[test]
fn failures_and_unlisted_skips_fail_a_run() {
    for (steps, ci, summary) in [
        ("true", "true", "3 passed, 0 failed, 0 skipped"),
        ("step a false; step b true", "", "3 passed, 1 failed, 0 skipped"),
        (
            "step a echo 'skipped: t: needs root'",
            "",
            "2 passed, 0 failed, 1 skipped",
        ),
        (
            "step a echo 'skipped: t: needs root'",
            "true",
            "2 passed, 1 failed, 1 skipped",
        ),
        (
            "step a echo 'test t ... ignored'",
            "true",
            "3 passed, 1 failed, 0 skipped",
        ),
        (
            "step a echo 'test mirrors::speed::t ... ignored, a measurement'",
            "true",
            "3 passed, 0 failed, 0 skipped",
        ),
    ] {
        let log = tempfile::NamedTempFile::new().unwrap();
        fs::write(&log, "test result: ok. 3 passed; 0 failed; 0 ignored;\n").unwrap();
        let script = with_functions(&format!("{steps}; conclude"));
        let outcome = script.env("log", log.path()).env("CI", ci).run();
        assert_eq!(outcome.text().lines().last(), Some(summary), "{outcome}");
        assert_eq!(outcome.code() == 0, summary.contains(" 0 failed"), "{outcome}");
    }
}
