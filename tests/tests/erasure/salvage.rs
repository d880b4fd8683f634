//! The masters are restored from a backup that knows nothing of the latest stripes, whose replicas are gone.

use gabion_tests::Detect;
use gabion_tests::command::Tool;

use super::*;

fn start(plan: Plan) -> Cluster {
    plan.short_tokens()
        .master_tables("[inventory]\nkeep_unknown = \"1s\"\nquiet = \"1s\"")
        .start()
}

fn back_up(cluster: &Cluster) {
    let create = cluster.operator().args(["admin", "backup", "create"]);
    create.arg(cluster.scratch("backups")).run().ok();
}

/// Loses the master, restores it from the backup, and waits until it has compared its state with the chunkservers' replicas.
fn restore(cluster: &mut Cluster) {
    cluster.kill("m1");
    let restore =
        Tool::new(&cluster.program("gabion-master")).args(["restore", "--keep-access", "--apply", "--config"]);
    restore
        .arg(&cluster.node("m1").config)
        .arg("--from")
        .arg(cluster.scratch("backups"))
        .run()
        .ok();
    cluster.start("m1");
    cluster.wait_ready();
    let _ = run(cluster, "admin restore status --until-compared");
}

/// Stops the master, and checks all invariants of its state.
fn assert_consistent(cluster: &mut Cluster) {
    cluster.stop("m1");
    cluster.verify().arg("offline").arg(&cluster.node("m1").dir).run().ok();
}

#[test]
fn stripes_from_after_the_backup_are_found_again() {
    let mut cluster = start(plan(5));
    let mut files = vec![
        upload(&cluster, "/cold/early", THREE_SHARDS),
        upload(&cluster, "/back/again", THREE_SHARDS),
    ];
    set_policy(&cluster, "/", "3+2");
    await_encoded(&cluster, &files);
    await_stored(&cluster, 10);
    run(&cluster, "ec clear /").ok();
    files.push(upload(&cluster, "/cold/known", THREE_SHARDS));
    back_up(&cluster);

    let (_, new) = upload(&cluster, "/cold/new", THREE_SHARDS);
    set_policy(&cluster, "/cold", "3+2");
    run(&cluster, "ec decode -R /back").ok();
    await_encoded(&cluster, &[files[2].clone(), ("/cold/new".to_owned(), new.clone())]);
    await_stored(&cluster, 15 + 3);
    restore(&mut cluster);
    let missing = run(&cluster, "admin restore status")
        .fails(7, &["erasure-coded"])
        .text();
    assert!(
        missing.starts_with("/cold/known ") && missing.lines().count() == 1,
        "{missing}"
    );
    run(&cluster, "admin restore finish --apply").fails(4, &["erasure-coded after the backup", "salvage"]);

    let salvage = |more: &str| {
        run(&cluster, &format!("admin salvage --to /salvaged -o json{more}"))
            .ok()
            .json()
    };
    let totals = salvage(" --apply");
    assert_eq!(
        [&totals["stripes"], &totals["files"], &totals["chunks"]],
        [1, 1, 1],
        "{totals}"
    );
    let again = salvage("");
    assert!(again["files"] == 0 && again["stripes"].is_null(), "{again}");
    files.push(("/salvaged/by-path/cold/new".to_owned(), new));
    assert_right(&cluster, &files);
    run(&cluster, "admin restore status").ok();
    run(&cluster, "admin restore finish --apply").ok();
    await_decoded(&cluster, "/back");
    await_stored(&cluster, 15 + 3);
    assert_sound(&cluster);
    let lost = servers(&cluster, "/cold/known")[..2].to_vec();
    assert_survives(&mut cluster, &lost, &files);
    assert_consistent(&mut cluster);
}

#[test]
fn a_stripe_that_has_lost_shards_too_is_salvaged_and_decoded() {
    let mut cluster = start(plan(5).short_timeouts(Detect::Chunkservers));
    let known = upload(&cluster, "/cold/known", THREE_SHARDS);
    back_up(&cluster);
    let new = upload(&cluster, "/cold/new", THREE_SHARDS);
    set_policy(&cluster, "/cold", "3+2");
    await_encoded(&cluster, &[known.clone(), new.clone()]);
    await_stored(&cluster, 10);
    ["c1", "c2"].iter().for_each(|name| cluster.kill(name));
    restore(&mut cluster);

    run(&cluster, "admin restore finish --apply --force --wait 5s").fails(4, &["erasure-coded after the backup"]);
    run(&cluster, "admin salvage --to /salvaged --apply --force --wait 10s").ok();
    let files = [known, ("/salvaged/by-path/cold/new".to_owned(), new.1)];
    assert_right(&cluster, &files);
    run(&cluster, "admin restore finish --apply --force --wait 10s").ok();
    for (path, _) in &files {
        until("the file has replicas again", DEADLINE, || {
            matches!(&stored(&cluster, path)[..], [whole] if whole.servers.len() == 3).then_some(())
        });
    }
    assert_survives(&mut cluster, &["c3", "c4"].map(str::to_owned), &files);
    assert_consistent(&mut cluster);
}
