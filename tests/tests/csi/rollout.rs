//! The decisions of the chart's rollout that need no real pods.

use gabion_client::{KeyChange, Right};
use gabion_protocol::messages::master::AdminState;
use gabion_tests::cluster::fs_path;
use gabion_tests::process::Process;
use gabion_tests::{Cluster, DEADLINE, until};
use serde_json::{Value, json};

use super::api::Api;
use super::driver::{client, plan, says, start};

fn rollout(cluster: &Cluster, api: &Api, options: &str) -> Process {
    let mut arguments = Vec::from_iter(format!("rollout g {options}").split(' ').map(str::to_owned));
    arguments.extend_from_slice(&api.options);
    start(cluster, "gabion-csi", &arguments, Some("operator.key"))
}

/// Sets the pods of a component by their node and revision.
fn set_pods(api: &Api, component: &str, pods: &[(&str, &str)]) {
    let pod = |(node, revision): &(&str, &str)| {
        json!({
            "metadata": { "name": format!("{component}-{node}"), "labels": { "controller-revision-hash": revision } },
            "spec": { "nodeName": node },
            "status": {
                "containerStatuses": [{ "name": component, "state": { "running": {} } }],
                "conditions": [{ "type": "Ready", "status": "True" }],
            },
        })
    };
    api.set(
        &format!("pods?{component}"),
        json!({ "items": Value::from_iter(pods.iter().map(pod)) }),
    );
}

#[test]
fn a_keeper_is_replaced_only_beside_a_settled_node_service() {
    let (cluster, api) = (plan().chunkservers(0).prepare(), Api::start());
    let revision = |number: u32, hash: &str| json!({ "revision": number, "metadata": { "labels": { "controller-revision-hash": hash } } });
    let update = |checksum: &str| {
        for component in ["keeper", "node"] {
            let revisions = [revision(10, "new"), revision(9, "old")];
            api.set(
                &format!("controllerrevisions?{component}"),
                json!({ "items": revisions }),
            );
            let set = json!({ "metadata": { "annotations": { "checksum/release": checksum } } });
            api.set(&format!("daemonsets/g-{component}"), set);
        }
    };
    update("1");
    set_pods(&api, "keeper", &[("a", "old"), ("b", "old")]);
    set_pods(&api, "node", &[("a", "old"), ("b", "old"), ("b", "new")]);
    api.set("pods/keeper-b", json!({}));
    let process = rollout(&cluster, &api, "--no-servers --keepers --checksum=2 --ready-file=ready");
    says(&process, "g-keeper is being updated");
    update("2");
    says(&process, "the node service on a");
    assert!(!process.log().contains("keeper-b"));
    set_pods(&api, "node", &[("a", "old"), ("b", "new")]);
    says(&process, "keeper-b is restarting");
    set_pods(&api, "keeper", &[("a", "old")]);
    says(&process, "the keeper on b is not running");
    assert!(!cluster.path().join("ready").exists() && !process.log().contains("keeper-a"));
    set_pods(&api, "keeper", &[("a", "new"), ("b", "new")]);
    until("the rollout is ready", DEADLINE, || {
        cluster.path().join("ready").exists().then_some(())
    });
}

#[test]
fn a_rollout_grants_without_waiting_for_pods_and_ends_the_maintenance_of_its_predecessor() {
    let (cluster, api) = (plan().start(), Api::start());
    cluster.begin_maintenance(&["c2"]);
    api.set("configmaps/state", json!({ "data": { "maintained": "c2" } }));
    let options = "--state=state --confine-keys --gateway-root=/s3";
    let mut observer = rollout(&cluster, &api, &format!("{options} --observe"));
    says(&observer, "NOT_FOUND");
    let mut actor = rollout(&cluster, &api, options);
    let operator = client(&cluster, "operator.key").operator();
    let grants = until("the gateway has a grant", DEADLINE, || {
        let keys = cluster.runtime().block_on(operator.keys()).ok()?.keys;
        keys.into_iter().find(|key| key.identity.id == "gateway")?.grants
    });
    assert_eq!((grants[0].path.as_str(), grants[0].right), ("/s3", Right::Manage));
    for component in ["master", "chunkserver"] {
        api.set(
            &format!("statefulsets/g-{component}"),
            json!({ "spec": { "replicas": 0 } }),
        );
        set_pods(&api, component, &[]);
    }
    assert!(observer.wait(DEADLINE).success());
    let (_, servers) = cluster.runtime().block_on(operator.servers()).unwrap();
    assert!(servers.iter().all(|server| server.condition == AdminState::InService));
    cluster.gabion().args(["ls", "/s3"]).run().fails(6, &[]);
    assert!(actor.wait(DEADLINE).success());
}

#[test]
fn only_a_new_release_confines_the_keys_again() {
    let (cluster, api) = (plan().chunkservers(0).start(), Api::start());
    let operator = client(&cluster, "operator.key").operator();
    api.set("configmaps/state", json!({}));
    for (checksum, grants) in [("1", true), ("1", false), ("2", true)] {
        for component in ["master", "chunkserver"] {
            let metadata = json!({ "annotations": { "checksum/release": checksum } });
            let set = json!({ "metadata": metadata, "spec": { "replicas": 0 } });
            api.set(&format!("statefulsets/g-{component}"), set);
            set_pods(&api, component, &[]);
        }
        let options = format!("--state=state --confine-keys --gateway-root=/s3 --checksum={checksum}");
        assert!(rollout(&cluster, &api, &options).wait(DEADLINE).success());
        let (names, path) = (vec!["gateway".to_owned()], fs_path("/s3"));
        let withdrawal = operator.change_keys(KeyChange::Withdraw { names, path }, true);
        let changes = cluster.runtime().block_on(withdrawal).unwrap().changes;
        assert_eq!(!changes.is_empty(), grants, "{checksum}");
    }
}
