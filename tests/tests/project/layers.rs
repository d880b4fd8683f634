//! The crates that decide depend on nothing that stores, replicates or schedules. That keeps them deterministic, and quick to test.

/// Returns the crates that the manifest in `folder` names as dependencies of any kind.
fn dependencies(folder: &str) -> Vec<String> {
    let manifest = std::fs::read_to_string(format!("../{folder}/Cargo.toml")).expect("the manifest can be read");
    let (_, rest) = manifest.split_once("[dependencies]").expect("it has dependencies");
    let names = rest.lines().filter_map(|line| line.split(['.', ' ']).next());
    names.map(str::to_owned).collect()
}

#[test]
fn the_state_machine_and_the_planners_need_no_database_no_raft_and_no_runtime() {
    let heavy = |folder| {
        let is_heavy =
            |name: &String| ["gabion-master", "gabion-raft", "openraft", "rocksdb", "tokio"].contains(&&**name);
        Vec::from_iter(dependencies(folder).into_iter().filter(is_heavy))
    };
    assert_eq!(heavy("master/raft"), ["openraft", "rocksdb", "tokio"]);
    for folder in ["master/state", "master/state/tests", "master/plan"] {
        assert_eq!(heavy(folder), [""; 0], "{folder}");
    }
}
