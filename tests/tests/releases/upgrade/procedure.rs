//! The upgrade procedure of `docs/operate/upgrade.md` works as written.

use gabion_protocol::hello::LEVEL_MAX;
use gabion_tests::command::Tool;
use gabion_tests::released;
use gabion_tests::{Cluster, DEADLINE, until};

use crate::operations::setup::commands;

fn tool(cluster: &Cluster, command: &str) -> Tool {
    let words = command.strip_prefix("gabion ").unwrap().split(' ');
    cluster.operator().args(words)
}

#[test]
fn the_manual_leads_through_an_upgrade() {
    let Some(old_programs) = released::previous_programs() else {
        return;
    };
    // A stopped chunkserver must be noticed, which the harness's timeouts prevent.
    let plan = Cluster::plan().programs(&old_programs);
    let mut cluster = plan.master_tables("[timing]\nsuspect = \"3s\"").start();
    cluster.assert_stored(tool(&cluster, "gabion upload - /before").run_with(b"before"));
    cluster.use_programs(None);
    let [next, finish] = &commands("operate/upgrade.md", "Upgrade the servers")[..] else {
        panic!("the procedure has other commands");
    };

    tool(&cluster, finish).run().fails(4, &["release"]);
    let mut restarted = Vec::new();
    loop {
        let step = tool(&cluster, next).args(["-o", "json"]).run().ok().json();
        let Some(name) = step["server"].as_str() else {
            assert_eq!(step["command"], finish.as_str());
            break;
        };
        assert!(
            !restarted.contains(&name.to_owned()),
            "{name} again, after {restarted:?}"
        );
        let program = if restarted.len() < 3 { "master" } else { "chunkserver" };
        assert_eq!(step["command"], format!("systemctl restart gabion-{program}"));
        restarted.push(name.to_owned());

        cluster.stop(name);
        // The leader has then received the server's last heartbeat, but does not suspect the server yet.
        cluster.status();
        until(&format!("the upgrade waits for {name}"), DEADLINE, || {
            let outcome = tool(&cluster, "gabion admin upgrade next -o json").run();
            assert_eq!(outcome.code(), 5, "{outcome}");
            outcome.unlike(5, &[name, "is not responding"]).is_none().then_some(())
        });
        cluster.start(name);
    }
    assert_eq!(restarted.len(), 6, "{restarted:?}");

    let _ = tool(&cluster, finish).run().ok();
    let done = tool(&cluster, next).run().ok().text();
    assert!(done.starts_with("nothing to upgrade"), "{done}");
    assert_eq!(cluster.status().level, LEVEL_MAX);
    assert_eq!(tool(&cluster, "gabion cat /before").run().ok().text(), "before");
}

/// A restore stores the times that it reads, so another time would stay after the upgrade.
#[test]
fn a_new_client_sees_a_directory_s_own_time_under_an_old_leader() {
    let Some(old_programs) = released::previous_programs() else {
        return;
    };
    let mut cluster = Cluster::plan().masters(1).programs(&old_programs).start();
    tool(&cluster, "gabion mkdir -p /p/d").run().ok();
    tool(&cluster, "gabion touch --date 2020-01-01T00:00:00Z /p/d")
        .run()
        .ok();
    tool(&cluster, "gabion mkdir /p/d/e").run().ok();
    cluster.use_programs(None);
    for command in ["gabion stat -o json /p/d", "gabion ls -o json /p"] {
        let shown = tool(&cluster, command).run().ok().text();
        assert!(shown.contains("2020-01-01T00:00:00"), "{command}: {shown}");
    }
}
