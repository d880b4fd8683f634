//! Each call of the controller reaches the same result if it is repeated after a crash at any step.

use gabion_client::{Client, KeyFile};
use gabion_csi::Code;
use gabion_tests::cluster::fs_path;
use gabion_tests::proxy::Valve;
use gabion_tests::{Cluster, DEADLINE, scaled, until};

use super::api::Api;
use super::driver::{Call, Driver, client, copy, create, delete, expand, plan, snapshot};

/// Kills the driver once `steps` messages of `call` have passed between it and the master. Returns whether that interrupted the
/// call.
fn kill_during(cluster: &Cluster, valve: &Valve, driver: Driver<'_>, call: &Call, steps: usize) -> bool {
    valve.close_after(0);
    let sending = cluster.runtime().spawn(call.clone().send(driver.socket.clone()));
    for _ in 0..steps {
        valve.close_after(1);
        until("a message passes", DEADLINE, || {
            (valve.is_closed() || sending.is_finished()).then_some(())
        });
    }
    drop(driver);
    valve.open();
    cluster
        .runtime()
        .block_on(sending)
        .expect("it does not panic")
        .is_none()
}

/// Asserts that exactly these volumes have a grant and a Secret with that key, and that they have these sizes.
async fn assert_usable(client: &Client, api: &Api, volumes: &[(&str, u64)]) {
    let keys = client.operator().keys().await.expect("the keys").keys;
    let mut granted = Vec::new();
    for key in &keys {
        granted.extend(
            key.grants
                .iter()
                .flatten()
                .map(|grant| (key.identity.to_string(), grant.path.clone())),
        );
    }
    let mut expected = Vec::new();
    for (id, bytes) in volumes {
        let data = fs_path(&format!("/kubernetes/{id}/data"));
        assert_eq!(
            client.quota(&data).await.expect("a quota").own.limits.bytes,
            Some(*bytes)
        );
        let key = KeyFile::from_text(&api.key(id).expect("a Secret")).expect("a key");
        expected.push((key.holder.to_string(), data));
    }
    assert_eq!((granted, api.state.lock().secrets.len()), (expected, volumes.len()));
}

#[test]
fn every_call_can_be_repeated_after_a_crash_at_any_step() {
    let (mut cluster, api) = (plan().chunkservers(0).prepare(), Api::start());
    let listen = cluster.spare_address(0);
    cluster.advertise("m1", &listen);
    let valve = Valve::new(cluster.runtime(), &listen, &cluster.node("m1").address);
    cluster.start_all();
    cluster.wait_ready();
    let (client, mut driver) = (client(&cluster, "operator.key"), Driver::controller(&cluster, &api));
    // An abandoned copy keeps its source from being removed until its lease ends, so this source stays.
    for call in [create("source", 10), snapshot("source", "kept"), delete("source")] {
        driver.ok(&call);
    }
    let life = [
        (create("a", 10), vec![("a", 10)]),
        (expand("a", 20), vec![("a", 20)]),
        (snapshot("a", "s"), vec![("a", 20)]),
        (copy("b", 30, "source@kept"), vec![("a", 20), ("b", 30)]),
        (delete("a"), vec![("b", 30)]),
        (delete("a@s"), vec![("b", 30)]),
        (delete("b"), vec![]),
    ];
    // Each step of a call is a request and its answer. By default, only every other step is interrupted.
    for steps in (1..1000).step_by(scaled(4, 1)) {
        let mut interrupted = 0;
        for (call, volumes) in &life {
            interrupted += usize::from(kill_during(&cluster, &valve, driver, call, steps));
            driver = Driver::controller(&cluster, &api);
            // The last request of the killed driver can still get in the way.
            driver.send(call);
            driver.ask::<()>(call);
            cluster.runtime().block_on(assert_usable(&client, &api, volumes));
        }
        assert_eq!(cluster.names("/kubernetes"), ["source"], "after {steps} steps");
        assert!(steps > 1 || interrupted == life.len(), "the valve holds nothing back");
        if interrupted == 0 {
            return;
        }
    }
    panic!("the calls never finish");
}

#[test]
fn a_lost_answer_of_kubernetes_leaves_nothing_behind() {
    let (cluster, api) = (plan().chunkservers(0).start(), Api::start());
    let (client, driver) = (client(&cluster, "operator.key"), Driver::controller(&cluster, &api));
    for (call, volumes) in [(create("a", 10), vec![("a", 10)]), (delete("a"), vec![])] {
        api.state.lock().loses_answer = true;
        driver.fails(&call, Code::Unavailable, "Kubernetes request");
        driver.ok(&call);
        cluster.runtime().block_on(assert_usable(&client, &api, &volumes));
    }
    assert_eq!(cluster.names("/kubernetes"), [""; 0]);
}
