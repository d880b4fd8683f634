use std::collections::HashSet;
use std::time::{Duration, Instant};

use super::{parent, try_test};

fn path(test: &str) -> String {
    format!("{}::{test}", module_path!())
}

#[test]
fn the_seed_determines_a_run() {
    let path = path("the_seed_determines_a_run");
    let body = || {
        std::thread::sleep(Duration::from_secs(500));
        let (order, directory) = (HashSet::<u8>::from_iter(0..20), tempfile::tempdir().unwrap());
        println!("{:?} {order:?} {directory:?}", Instant::now());
    };
    assert_eq!(try_test(&path, body).unwrap(), try_test(&path, body).unwrap());
    let with_seed = |seed| parent::supervise(path.split_once("::").unwrap().1, seed).unwrap();
    assert_ne!(with_seed(1), with_seed(2));
}

#[test]
fn a_panic_on_any_thread_is_reported() {
    let body = || {
        println!("earlier output");
        let _ = std::thread::spawn(|| panic!("planted failure")).join();
    };
    let report = try_test(&path("a_panic_on_any_thread_is_reported"), body).unwrap_err();
    for expected in ["earlier output", "planted failure", "GABION_TEST_SEED="] {
        assert!(report.contains(expected), "{report}");
    }
    assert!(!report.contains("test result:"), "{report}");
}

#[test]
fn a_test_that_hangs_fails() {
    let report = try_test(&path("a_test_that_hangs_fails"), std::thread::park).unwrap_err();
    assert!(report.contains("of virtual time"), "{report}");
}

#[test]
fn a_child_that_runs_no_test_fails() {
    let report = try_test(&path("missing"), || ()).unwrap_err();
    assert!(report.contains("without completing a test"), "{report}");
    assert!(!report.contains("test result:"), "{report}");
}
