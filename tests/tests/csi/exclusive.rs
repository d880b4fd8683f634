//! A `ReadWriteOnce` volume is on one node at a time, and leaves a lost node behind a fence.

use gabion_csi::Code;
use gabion_tests::mount::{Mount, is_possible};
use gabion_tests::{DEADLINE, until};
use serde_json::{Value, json};

use super::api::Api;
use super::driver::{Driver, READ_ONLY_MANY, READ_WRITE_MANY, READ_WRITE_ONCE, READ_WRITE_ONCE_POD, plan, with_key};
use super::node::{Volume, at, named_node};

const UNSTAGE: &str = "Node/NodeUnstageVolume";

fn unreachable() -> Value {
    json!({ "status": { "conditions": [{ "type": "Ready", "status": "Unknown" }] } })
}

fn next_key(api: &Api, id: &str, old: &str) -> String {
    until("the key is replaced", DEADLINE, || api.key(id).filter(|key| key != old))
}

#[test]
fn a_second_node_waits_for_the_first_unless_the_volume_is_shared() {
    if !is_possible(&[]) {
        return;
    }
    let (cluster, api) = (plan().chunkservers(0).start(), Api::start());
    let controller = Driver::controller(&cluster, &api);
    let [one, two] = ["one", "two"].map(|name| named_node(&cluster, name));
    let [first, second] = [(); 2].map(|()| Mount::prepare(&cluster));
    let new = Volume::create(&controller, &api, "a", &[READ_WRITE_ONCE]);
    let mut old = new.clone();
    old.context.retain(|name, _| name == "path");
    let mixed = Volume::create(&controller, &api, "b", &[READ_WRITE_ONCE, READ_WRITE_MANY]);
    // A node that cannot mount the volume does not keep it.
    two.fails(&new.with("memory=1KiB").stage(&second), Code::Unavailable, "memory");
    // A live mount keeps its access modes.
    let set_modes = |modes: &[&str]| {
        for api in [&one, &two].into_iter().flat_map(|node| &node.api) {
            api.set("persistentvolumes", json!({ "items": [] }));
            api.add_volume_with_modes("b", "/kubernetes/b/data", &["ReadWriteOnce", "ReadWriteMany"]);
            api.add_volume_with_modes("a", "/kubernetes/a/data", modes);
        }
    };
    let (once, shared) = (&["ReadWriteOnce"][..], &["ReadWriteOnce", "ReadWriteMany"][..]);
    set_modes(shared);
    one.ok(&old.stage(&first));
    set_modes(once);
    one.ok(&old.stage(&first));
    let opted_in = old.with("memory=128MiB,exclusive");
    one.fails(
        &opted_in.stage(&first),
        Code::FailedPrecondition,
        "access mode has changed",
    );
    one.ok(&at(UNSTAGE, &first));
    let one_pod = Volume::create(&controller, &api, "c", &[READ_WRITE_ONCE_POD]).with("");
    for (volume, modes, is_exclusive) in [
        (new.with(""), once, true),
        (one_pod, once, true),
        (old.with(""), once, true),
        (old.with("exclusive"), shared, true),
        (old.with("ro"), once, false),
        (old, shared, false),
        (mixed, shared, false),
    ] {
        set_modes(modes);
        one.ok(&volume.stage(&first));
        if is_exclusive {
            for _ in 0..2 {
                two.fails(
                    &volume.stage(&second),
                    Code::FailedPrecondition,
                    "the node one is using",
                );
                two.ok(&at(UNSTAGE, &second));
            }
            one.ok(&at(UNSTAGE, &first));
        }
        two.ok(&volume.stage(&second));
        one.ok(&at(UNSTAGE, &first));
        two.ok(&at(UNSTAGE, &second));
    }
}

#[test]
fn a_volume_with_readers_on_all_nodes_has_writers_on_one() {
    if !is_possible(&[]) {
        return;
    }
    let (cluster, api) = (plan().chunkservers(0).start(), Api::start());
    let controller = Driver::watchful_controller(&cluster, &api);
    let [one, two] = ["one", "two"].map(|name| named_node(&cluster, name));
    let writer_first = ([READ_WRITE_ONCE, READ_ONLY_MANY], ["ReadWriteOnce", "ReadOnlyMany"]);
    let reader_first = ([READ_ONLY_MANY, READ_WRITE_ONCE], ["ReadOnlyMany", "ReadWriteOnce"]);
    for (id, (modes, names), is_lost) in [
        ("a", writer_first, false),
        ("b", writer_first, true),
        ("c", reader_first, true),
    ] {
        api.set("nodes/one", json!({}));
        api.add_volume_with_modes(id, &format!("/kubernetes/{id}/data"), &names);
        let mut volume = Volume::create(&controller, &api, id, &modes);
        let [first, second, writer, reader, successor] = [(); 5].map(|()| Mount::prepare(&cluster));
        one.ok(&volume.stage(&first));
        one.ok(&volume.publish(&first, &writer, false));
        one.ok(&volume.stage(&first));
        writer.run("mkdir a");
        two.ok(&volume.stage(&second));
        let write = volume.publish(&second, &successor, false);
        two.fails(&write, Code::FailedPrecondition, "node one");
        // A healthy writer is not fenced, and a reader does not ask for the fence of a lost one.
        api.await_round("persistentvolumes");
        api.set("nodes/one", unreachable());
        two.ok(&volume.publish(&second, &reader, true));
        api.await_round("persistentvolumes");
        reader.run("test -d a; fails Read-only mkdir b");
        two.ok(&at("Node/NodeUnpublishVolume", &reader));
        if is_lost {
            assert_ne!(two.send(&write).code, 0);
            volume.key = next_key(&api, id, &volume.key);
            std::fs::create_dir(writer.path().join("late")).unwrap_err();
            two.fails(&write, Code::FailedPrecondition, "lost the volume");
            two.ok(&at(UNSTAGE, &second));
            two.ok(&volume.stage(&second));
        } else {
            one.ok(&at("Node/NodeUnpublishVolume", &writer));
            one.ok(&at(UNSTAGE, &first));
        }
        two.ok(&write);
        successor.run("rmdir a");
    }
}

#[test]
fn a_lost_node_that_still_runs_can_write_nothing_after_its_successor_has_started() {
    if !is_possible(&[]) {
        return;
    }
    let (cluster, api) = (plan().start(), Api::start());
    let controller = Driver::watchful_controller(&cluster, &api);
    let [one, two] = ["one", "two"].map(|name| named_node(&cluster, name));
    let [first, second, pod] = [(); 3].map(|()| Mount::prepare(&cluster));
    let mut volume = Volume::create(&controller, &api, "a", &[READ_WRITE_ONCE]);
    api.add_volume("a", "/kubernetes/a/data");
    one.ok(&volume.stage(&first));
    let (mut zombie, open) = (
        first.program(),
        "f = open('db', O_CREAT | O_RDWR | O_APPEND); lockf(f, F_TLOCK, 0)",
    );
    zombie.run(&format!("{open}; write(f, b'one '); fsync(f)"));
    zombie.run("g = open('log', O_CREAT | O_RDWR); write(g, b'one'); fsync(g)");

    // Neither a healthy node is fenced, nor a lost one whose volume is no longer wanted.
    api.set(
        "nodes/one",
        json!({ "status": { "conditions": [{ "type": "Ready", "status": "True" }] } }),
    );
    two.fails(&volume.stage(&second), Code::FailedPrecondition, "node one");
    api.await_round("persistentvolumes");
    api.set("nodes/one", unreachable());
    api.await_round("persistentvolumes");
    assert_eq!(api.key("a").as_ref(), Some(&volume.key));

    assert_ne!(two.send(&volume.stage(&second)).code, 0);
    let fenced = volume.clone();
    volume.key = next_key(&api, "a", &fenced.key);
    two.fails(&fenced.stage(&second), Code::PermissionDenied, "");
    two.ok(&volume.stage(&second));
    second.program().run(&format!("{open}; write(f, b'two'); close(f)"));
    one.fails(
        &volume.stage(&first),
        Code::FailedPrecondition,
        "key or access mode has changed",
    );
    one.fails(
        &volume.publish(&first, &pod, false),
        Code::FailedPrecondition,
        "lost the volume",
    );
    for line in [
        "write(f, b'late'); fsync(f)",
        "pwrite(g, b'late', 0); fsync(g)",
        "unlink('db')",
    ] {
        zombie.begin(line);
        assert!(zombie.finish().is_err(), "{line}");
    }
    drop(zombie);
    second.run("test \"$(cat db), $(cat log)\" = 'one two, one'");

    api.set("nodes/two", json!({}));
    one.ok(&at(UNSTAGE, &first));
    one.fails(&volume.stage(&first), Code::FailedPrecondition, "node two");
}

#[test]
fn each_kind_of_loss_frees_the_volume_even_if_the_controller_crashes() {
    if !is_possible(&[]) {
        return;
    }
    let (cluster, api) = (plan().chunkservers(0).start(), Api::start());
    let [one, two] = ["one", "two"].map(|name| named_node(&cluster, name));
    let [first, second] = [(); 2].map(|()| Mount::prepare(&cluster));
    let mut volume =
        Volume::create(&Driver::controller(&cluster, &api), &api, "a", &[READ_WRITE_ONCE]).with("write-back");
    api.add_volume("a", "/kubernetes/a/data");
    for node in [
        Value::Null,
        json!({ "spec": { "taints": [{ "key": "node.kubernetes.io/out-of-service" }] } }),
        json!({ "status": { "nodeInfo": { "bootID": "another" } } }),
    ] {
        one.ok(&volume.stage(&first));
        first.run("mkdir {1..9}; rmdir {1..9}");
        let mut straggler = first.program();
        two.fails(&volume.stage(&second), Code::FailedPrecondition, "node one");
        api.set("nodes/one", node);
        api.state.lock().is_read_only = true;
        let crashing = Driver::watchful_controller(&cluster, &api);
        api.await_round("persistentvolumes");
        drop(crashing);
        with_key(&cluster, &volume.key)
            .args(["ls", "/kubernetes/a/data"])
            .run()
            .fails(6, &[]);

        api.set("nodes/one", json!({}));
        api.state.lock().is_read_only = false;
        let _controller = Driver::watchful_controller(&cluster, &api);
        volume.key = next_key(&api, "a", &volume.key);
        api.await_round("persistentvolumes");
        // The mount is still busy when its process has been killed.
        straggler.begin("import time; time.sleep(0.3); chdir('/')");
        one.ok(&at(UNSTAGE, &first));
        straggler.finish().expect("it leaves the mount");
    }
    two.ok(&volume.stage(&second));
}

#[test]
fn an_existing_directory_leaves_a_node_only_if_that_is_out_of_service() {
    if !is_possible(&[]) {
        return;
    }
    let (cluster, api) = (plan().chunkservers(0).start(), Api::start());
    let controller = Driver::watchful_controller(&cluster, &api);
    let [one, two] = ["one", "two"].map(|name| named_node(&cluster, name));
    let [first, second] = [(); 2].map(|()| Mount::prepare(&cluster));
    let mut volume = Volume::create(&controller, &api, "a", &[READ_WRITE_ONCE]);
    volume.id = "existing".to_owned();
    volume.context.retain(|name, _| name == "path");
    let secret = json!({ "key": volume.key });
    api.state.lock().secrets.insert(volume.id.clone(), secret);
    api.add_volume(&volume.id, "/kubernetes/a/data");
    api.set("nodes/one", unreachable());
    one.ok(&volume.stage(&first));
    for _ in 0..2 {
        two.fails(&volume.stage(&second), Code::FailedPrecondition, "node one");
        api.await_round("persistentvolumes");
    }
    let taint = json!({ "key": "node.kubernetes.io/out-of-service" });
    api.set("nodes/one", json!({ "spec": { "taints": [taint] } }));
    until("the directory is free", DEADLINE, || {
        (two.send(&volume.stage(&second)).code == 0).then_some(())
    });
}

#[test]
fn the_context_of_a_volume_has_a_stable_format() {
    let (cluster, api) = (plan().chunkservers(0).start(), Api::start());
    let controller = Driver::controller(&cluster, &api);
    for (id, modes, access) in [
        ("a", &[READ_WRITE_ONCE][..], Some("exclusive")),
        ("b", &[READ_WRITE_ONCE_POD], Some("exclusive")),
        ("c", &[READ_WRITE_ONCE, READ_ONLY_MANY], Some("one-writer")),
        ("d", &[READ_ONLY_MANY, READ_WRITE_ONCE], Some("one-writer")),
        ("e", &[READ_ONLY_MANY, READ_WRITE_MANY], Some("writable")),
        (
            "f",
            &[READ_WRITE_ONCE, READ_ONLY_MANY, READ_WRITE_MANY],
            Some("writable"),
        ),
        ("g", &[READ_WRITE_ONCE, READ_WRITE_MANY], None),
        ("h", &[READ_WRITE_MANY], None),
        ("i", &[READ_ONLY_MANY], None),
    ] {
        let mut context = Volume::create(&controller, &api, id, modes).context;
        assert_eq!(context.remove("access").as_deref(), access, "{modes:?}");
        assert_eq!(json!(context), json!({ "path": format!("/kubernetes/{id}/data") }));
    }
}

#[test]
fn the_record_of_a_reader_has_a_stable_format() {
    if !is_possible(&[]) {
        return;
    }
    let (cluster, api) = (plan().chunkservers(0).start(), Api::start());
    let (controller, driver) = (Driver::controller(&cluster, &api), named_node(&cluster, "n"));
    let mut volume = Volume::create(&controller, &api, "a", &[READ_ONLY_MANY, READ_WRITE_ONCE]).with("");
    // Unlike the volume's own key, this one has a fixed name.
    volume.key = std::fs::read_to_string(cluster.issue("client", "ann", "ann.key")).unwrap();
    let [staging, reader, writer] = [(); 3].map(|()| Mount::prepare(&cluster));
    driver.ok(&volume.stage(&staging));
    let common = concat!(
        r#"{"mount_point":"S","directory":"/kubernetes/a/data","options":[],"#,
        r#""reservation":"b950955ce5de17c876e409f6dff1c3a3""#,
    );
    for (pod, read_only, end) in [(&reader, true, r#","only_reads":true}"#), (&writer, false, "}")] {
        driver.ok(&volume.publish(&staging, pod, read_only));
        let record = pod.run(&format!("cat {}/n.state/*.json", cluster.path().display()));
        assert_eq!(
            record.replace(staging.path().to_str().unwrap(), "S"),
            [common, end].concat()
        );
    }
}
