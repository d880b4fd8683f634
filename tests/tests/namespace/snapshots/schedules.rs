//! Schedules and locks from the command line. The simulation tests them over time.

use gabion_tests::{Cluster, DEADLINE, until};

#[test]
fn only_operators_lock_snapshots_and_nobody_removes_them() {
    let cluster = Cluster::plan().masters(1).start();
    let client = |line: &str| cluster.gabion().args(line.split(' ')).run();
    let operator = |line: &str| cluster.operator().args(line.split(' ')).run();
    client("mkdir /d").ok();
    client("snapshot create /d@manual").ok();
    client("snapshot create /d@short").ok();
    operator("snapshot lock /d@short --for 1s").ok();
    let schedule = "snapshot schedule set /d hourly:1d monthly:1y:locked";
    for line in [schedule, "snapshot lock /d@manual --for 2w"] {
        let refused = client(line);
        assert!(refused.stderr.contains("not allowed to lock snapshots"), "{refused}");
        operator(line).ok();
    }
    let rules = client("snapshot schedule list -o json").ok().json();
    assert_eq!(
        (&rules["rules"][1]["period"], &rules["rules"][1]["locked"]),
        (&"monthly".into(), &true.into())
    );
    let taken = until("the schedule takes a snapshot", DEADLINE, || {
        Some(client("snapshot list /d -o json").ok().json()["snapshots"][0].take())
            .filter(|first| first["name"] != "manual")
    });
    assert!(
        taken["expires"].is_string() && taken["expires"] == taken["locked_until"],
        "{taken}"
    );
    assert!(client("snapshot schedule clear /d").stderr.contains("only an operator"));
    operator("snapshot schedule clear /d").ok();
    let remove = format!("snapshot rm /d@{}", taken["name"].as_str().unwrap());
    for line in [
        remove.as_str(),
        "snapshot rm /d@manual",
        "snapshot lock /d@manual --for 1d",
    ] {
        operator(line).fails(4, &["locked for another"]);
    }
    until("the lock ends", DEADLINE, || {
        (client("snapshot rm /d@short").code() == 0).then_some(())
    });
}
