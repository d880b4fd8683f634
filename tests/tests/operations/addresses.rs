//! Masters get new addresses: no acknowledged write is lost, everyone finds them, and an outdated file undoes nothing.

#![allow(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

use std::path::{Path, PathBuf};

use gabion_tests::binaries::binary;
use gabion_tests::catalogue::{self, assert_same};
use gabion_tests::cluster::Access;
use gabion_tests::load::Load;
use gabion_tests::process::read_log;
use gabion_tests::{Cluster, DEADLINE, own_host, released, until};
use serde_json::Value;

/// Returns whether the membership has the addresses at which the masters run now.
fn is_recorded(cluster: &Cluster) -> bool {
    let status = cluster.leader().and_then(|leader| cluster.status_of(&leader));
    status.is_some_and(|status| {
        assert_eq!(status.masters.len(), 3);
        status.masters.iter().all(|master| {
            let node = cluster.node(&format!("m{}", master.id));
            master.voter
                && master.client_address == node.address
                && Some(&master.raft_address) == node.raft_address.as_ref()
        })
    })
}

#[track_caller]
fn await_recorded(cluster: &Cluster) {
    until("the new addresses are recorded", DEADLINE, || {
        is_recorded(cluster).then_some(())
    });
}

#[track_caller]
fn await_log(cluster: &Cluster, name: &str, text: &str) {
    until(&format!("{name} logs {text:?}"), DEADLINE, || {
        read_log(&cluster.node(name).log).contains(text).then_some(())
    });
}

fn check_config(cluster: &Cluster, name: &str) -> String {
    cluster.server_tool(name).arg("--check-config").run().ok().to_string()
}

fn servers(cluster: &Cluster) -> Vec<String> {
    [cluster.masters(), cluster.chunkservers()].concat()
}

/// Gives a stopped master a new host in its own file only.
fn move_master(cluster: &mut Cluster, name: &str) {
    cluster.set_host(name, &own_host());
    cluster.write_config(name);
}

/// Returns the commands of each numbered step in a section of the manual.
fn steps(heading: &str) -> Vec<(String, Vec<String>)> {
    let page = std::fs::read_to_string("../docs/operate/masters.md").unwrap();
    let (_, rest) = page.split_once(&format!("\n## {heading}\n")).unwrap();
    let mut steps: Vec<(String, Vec<String>)> = Vec::new();
    for line in rest.split("\n## ").next().unwrap().lines() {
        if line.starts_with(|first: char| first.is_ascii_digit()) {
            steps.push((line.to_owned(), Vec::new()));
        } else if let Some(command) = line.strip_prefix("       ") {
            steps.last_mut().unwrap().1.push(command.to_owned());
        }
    }
    assert!(steps.len() > 3, "the section has a procedure");
    steps
}

/// Runs a command of the manual on the machine of the server `name`, with `hosts` in place of the manual's host names. Returns its
/// output. The harness stands in for systemd.
fn run_on(cluster: &mut Cluster, name: &str, command: &str, hosts: [(&str, &str); 2]) -> String {
    let program = if name.starts_with('m') { "master" } else { "chunkserver" };
    if let Some(rest) = command.strip_prefix("systemctl ") {
        match rest.strip_suffix(&format!(" gabion-{program}")).unwrap() {
            "stop" => cluster.stop(name),
            "start" => cluster.start(name),
            other => panic!("systemctl {other}"),
        }
        return String::new();
    }
    let config = cluster.node(name).config.to_str().unwrap();
    let command = command.replace(&format!("/etc/gabion/{program}.toml"), config);
    let command = hosts
        .iter()
        .fold(command, |command, (from, to)| command.replace(from, to));
    assert!(!command.contains("/etc/"), "{command}");
    let access = Access {
        key_file: cluster.path().join("operator.key"),
        ..cluster.access()
    };
    let programs = binary("gabion").parent().unwrap().to_owned();
    let path = format!("{}:{}", programs.display(), std::env::var("PATH").unwrap());
    let shell = access.tool(Path::new("/bin/bash")).env("PATH", path);
    shell.args(["-c", &command]).run().ok().text()
}

/// Runs a procedure of the manual. `moved` are the servers that get the second of `hosts`, and `machines` tells from the text of
/// a step where its commands run.
fn follow(
    cluster: &mut Cluster,
    heading: &str,
    moved: &[String],
    hosts: [(&str, &str); 2],
    machines: impl Fn(&str) -> Vec<String>,
) {
    for (text, commands) in steps(heading) {
        for command in commands {
            // A command that names the other kind of server is for other machines.
            let is_for = |name: &String| match name.starts_with('m') {
                true => !command.contains("chunkserver"),
                false => command.contains("chunkserver"),
            };
            for name in machines(&text).into_iter().filter(is_for) {
                if command.starts_with("systemctl start") && moved.contains(&name) {
                    cluster.set_host(&name, hosts[1].1);
                }
                if command == "gabion admin raft status" {
                    await_recorded(cluster);
                    let shown = run_on(cluster, &name, &command, hosts);
                    assert!(shown.contains(&format!("{}:7103", hosts[1].1)), "{shown}");
                } else {
                    run_on(cluster, &name, &command, hosts);
                }
            }
        }
    }
    for name in cluster.masters() {
        until(&format!("{name} has no warning"), DEADLINE, || {
            (!check_config(cluster, &name).contains("warning")).then_some(())
        });
    }
}

#[test]
fn one_master_moves_as_the_manual_says_and_writers_do_not_notice() {
    let (old, new) = (own_host(), own_host());
    let mut cluster = Cluster::plan().prepare();
    cluster.set_host("m3", &old);
    servers(&cluster).iter().for_each(|name| cluster.write_config(name));
    cluster.start_all();
    cluster.wait_ready();
    cluster.make_leader("m3");
    let load = Load::start(&cluster, 2);
    load.await_progress(5, DEADLINE);

    let (all, m3) = (servers(&cluster), vec!["m3".to_owned()]);
    let hosts = [("m3.old.example.net", old.as_str()), ("m3.new.example.net", &new)];
    let machines = |step: &str| {
        if step.contains("every other") {
            all.clone()
        } else {
            m3.clone()
        }
    };
    follow(
        &mut cluster,
        "Move one master while the cluster runs",
        &m3,
        hosts,
        machines,
    );

    // The event is logged after the move, so a change of leader in between would lose it.
    let is_move = |event: &Value| event["code"] == "MASTER_MOVED" && event["text"].as_str().unwrap().contains(&new);
    until("the move is an event", DEADLINE, || {
        cluster.events().into_iter().find(is_move)
    });

    // Neither the writers nor the chunkservers were restarted, so they know the leader's new address from the masters.
    cluster.make_leader("m3");
    cluster.wait_ready();
    load.await_progress(5, DEADLINE);
    let report = load.stop();
    report.assert_unnoticed(&cluster);
    report.assert_kept(&cluster);
}

#[test]
fn all_masters_move_as_the_manual_says() {
    let (old, new) = (own_host(), own_host());
    let mut cluster = Cluster::plan().host(&old).start();
    let load = Load::start(&cluster, 2);
    load.await_progress(10, DEADLINE);
    let report = load.stop();

    let all = servers(&cluster);
    let hosts = [("old.example.net", old.as_str()), ("new.example.net", &new)];
    let machines = |step: &str| {
        if step.contains("every") {
            all.clone()
        } else {
            vec!["m1".to_owned()]
        }
    };
    follow(&mut cluster, "Move all masters after a stop", &all, hosts, machines);
    report.assert_kept(&cluster);
    cluster.assert_undamaged();
}

/// The points during a move at which processes are killed.
#[derive(Debug, Clone, Copy)]
enum Point {
    Started,
    Serving,
    Recorded,
}

impl Point {
    const ALL: [Self; 3] = [Self::Started, Self::Serving, Self::Recorded];

    fn wait(self, cluster: &Cluster, moved: &str) {
        match self {
            Self::Started => {}
            Self::Serving => drop(until("the master answers", DEADLINE, || cluster.status_of(moved))),
            Self::Recorded => await_recorded(cluster),
        }
    }
}

#[test]
fn a_kill_at_any_point_of_a_move_loses_nothing() {
    let mut cluster = Cluster::plan().start();
    let load = Load::start(&cluster, 2);
    load.await_progress(5, DEADLINE);
    for point in Point::ALL {
        for victim in ["m3", "m1"] {
            cluster.make_leader("m1");
            cluster.kill("m3");
            move_master(&mut cluster, "m3");
            cluster.start("m3");
            point.wait(&cluster, "m3");
            cluster.kill(victim);
            cluster.start(victim);
            await_recorded(&cluster);
            load.await_progress(2, DEADLINE);
        }
    }
    // Every master moves again, even if its last move was not recorded. The last move leads back to where the writers look.
    let home = cluster.node("m1").address.rsplit_once(':').unwrap().0.to_owned();
    let hosts = Point::ALL.map(|point| (own_host(), point));
    for (host, point) in hosts.into_iter().chain([(home, Point::Recorded)]) {
        cluster.kill_all();
        cluster.masters().iter().for_each(|name| cluster.set_host(name, &host));
        servers(&cluster).iter().for_each(|name| cluster.write_config(name));
        cluster.start_all();
        point.wait(&cluster, "m1");
    }
    cluster.wait_ready();
    load.await_progress(5, DEADLINE);
    load.stop().assert_kept(&cluster);
    cluster.assert_masters_agree();
}

/// Returns the name, length and modification time of everything in a directory.
fn listing(dir: &Path) -> Vec<(PathBuf, u64, std::time::SystemTime)> {
    let entries = walkdir::WalkDir::new(dir).sort_by_file_name().into_iter();
    let describe = |entry: walkdir::DirEntry| {
        let metadata = entry.metadata().unwrap();
        (entry.into_path(), metadata.len(), metadata.modified().unwrap())
    };
    entries.map(Result::unwrap).map(describe).collect()
}

#[test]
fn an_outdated_list_of_members_is_reported_and_undoes_nothing() {
    let mut cluster = Cluster::plan().start();
    // The worst case: m1's list sends it to m2 when it wants m3, and the other way round.
    let old = cluster.node("m3").raft_address.clone().unwrap();
    for name in ["m2", "m3"] {
        cluster.kill(name);
    }
    cluster.swap_addresses("m2", "m3");
    for name in ["m2", "m3"] {
        cluster.write_config(name);
        cluster.start(name);
    }
    await_recorded(&cluster);
    let warning = format!("members list gives the addresses of m3 as (raft {old},");
    await_log(&cluster, "m1", &warning);

    // The check works on the directory of a running master, and changes nothing in it.
    cluster.pause("m1");
    let status = format!("/proc/{}/status", cluster.node("m1").process().id());
    until("m1 is paused", DEADLINE, || {
        std::fs::read_to_string(&status)
            .unwrap()
            .contains("(stopped)")
            .then_some(())
    });
    let dir = cluster.node("m1").dir.clone();
    until("a check leaves the directory as it was", DEADLINE, || {
        // A write that m1 began before the pause may still complete during the first attempt.
        let before = listing(&dir);
        let checked = check_config(&cluster, "m1");
        assert!(checked.contains(&warning), "{checked}");
        (listing(&dir) == before).then_some(())
    });
    cluster.resume("m1");

    // m3's own entry is outdated too, and now names an address at which m2 answers.
    cluster.kill_all();
    let (config, new) = (
        cluster.node("m3").config.clone(),
        cluster.node("m3").raft_address.clone().unwrap(),
    );
    let text = std::fs::read_to_string(&config).unwrap();
    let swapped = text.replace(&format!("raft = \"{old}\""), "raft = \"m2\"");
    let swapped = swapped.replace(&format!("raft = \"{new}\""), &format!("raft = \"{old}\""));
    std::fs::write(&config, swapped.replace("raft = \"m2\"", &format!("raft = \"{new}\""))).unwrap();
    cluster.start_all();
    for leader in ["m1", "m3"] {
        cluster.make_leader(leader);
        await_log(&cluster, leader, &format!("m3 keeps the raft address {new}"));
        await_recorded(&cluster);
        cluster.gabion().args(["mkdir", &format!("/{leader}")]).run().ok();
    }
    let checked = check_config(&cluster, "m3");
    assert!(
        checked.contains(&format!("this master's raft address is {old}")),
        "{checked}"
    );
    cluster.assert_masters_agree();
}

#[test]
fn a_cluster_of_fba1805_moves_without_an_upgrade() {
    let release = released::FBA1805;
    let kept = std::fs::read_to_string(release.data().join("contents.json")).unwrap();
    let kept: Value = serde_json::from_str(&kept).unwrap();
    // The masters also look for each other at their old address, where no other test may run the same cluster.
    let _host = released::hold_host();
    let dir = released::unpack(&release.data().join("data.tar.gz"));
    let mut cluster = Cluster::plan().plain().left_in(dir).prepare();
    for name in cluster.masters() {
        let checked = check_config(&cluster, &name);
        assert!(
            checked.contains(&format!("has recorded {}", released::HOST)),
            "{checked}"
        );
    }
    for point in Point::ALL {
        cluster.start_all();
        point.wait(&cluster, "m1");
        cluster.kill_all();
    }
    cluster.start_all();
    cluster.wait_ready();
    cluster.kill("m2");
    move_master(&mut cluster, "m2");
    cluster.start("m2");
    await_recorded(&cluster);

    assert_eq!(cluster.status().level, gabion_protocol::hello::LEVEL_MIN);
    assert_same(&kept["tree"], &catalogue::tree(&cluster, "/"));
    cluster
        .gabion()
        .args(["upload", "--replicas", "2", "-", "/after"])
        .run_with(b"moved")
        .ok();
    cluster.assert_masters_agree();
}
