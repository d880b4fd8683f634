//! A revoked key stops working at once and permanently, wherever it is in use.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use gabion_client::{CreateOptions, ErrorCode};
use gabion_protocol::messages::master::{Call, Freshness, Health, Query};
use gabion_tests::cluster::fs_path;
use gabion_tests::load::{connect, connect_within};
use gabion_tests::proxy::{CARRIED, Loss};
use gabion_tests::{Cluster, DEADLINE, Detect, MIB, content, seconds, until};

use super::{DENIED, User, code, operate};
use crate::common::SHORT_TOKENS;
use crate::namespace::exactly_once::with_proxies;

fn revoke(cluster: &Cluster, role: &str, name: &str) {
    operate(cluster, &format!("admin key revoke {name} --role {role} --apply"));
}

/// Returns the `access` that `gabion admin key list` shows for a key.
fn access(cluster: &Cluster, name: &str) -> String {
    let list = operate(cluster, "admin key list -o json").json();
    let key = list["keys"].as_array().unwrap().iter().find(|key| key["name"] == name);
    key.unwrap_or_else(|| panic!("{name} is missing: {list}"))["access"]
        .as_str()
        .unwrap()
        .to_owned()
}

#[test]
fn a_revoked_key_is_refused_on_open_connections_and_after_a_restart() {
    let mut cluster = Cluster::plan().start();
    let ann = User::new(&cluster, "client", "ann");
    // With this timeout, a client that waited for the masters that are down would exceed every deadline.
    let client = cluster.runtime().block_on(connect_within(&ann.0, seconds(3600)));
    cluster.runtime().block_on(client.create_dir(&fs_path("/a"))).unwrap();
    let stale_read = Call::query(Query::Stat { path: fs_path("/") }, Freshness::Stale);
    let masters = cluster.masters();
    let connections: Vec<_> = masters.iter().map(|name| ann.dial(&cluster, name).unwrap()).collect();

    let planned = operate(&cluster, "admin key revoke ann --role client");
    assert!(planned.stderr.contains("--apply"), "{planned}");
    assert_eq!(access(&cluster, "ann"), "full");
    for connection in &connections {
        cluster.call(connection, &stale_read, DEADLINE).unwrap();
    }

    revoke(&cluster, "client", "ann");
    let refused = cluster.runtime().block_on(client.stat(&fs_path("/a"))).unwrap_err();
    assert_eq!(refused.code(), ErrorCode::WrongKey, "{}", refused.report());
    for (master, connection) in masters.iter().zip(&connections) {
        until(&format!("{master} closes an idle connection"), DEADLINE, || {
            connection.is_closed().then_some(())
        });
        let again = ann.dial(&cluster, master);
        let answer = again.and_then(|connection| cluster.call(&connection, &stale_read, DEADLINE));
        assert_eq!(code(answer), ErrorCode::WrongKey, "{master}");
    }

    let assert_refused = |cluster: &Cluster| {
        let command = ann.tool(cluster, "mkdir /b --wait 1h");
        command.run().fails(DENIED, &["WRONG_KEY", "ann", "revoked"]);
        assert_eq!(access(cluster, "ann"), "revoked");
    };
    let leader = cluster.wait_leader();
    cluster.kill(&leader);
    cluster.wait_leader_other_than(&leader);
    assert_refused(&cluster);
    cluster.kill_all();
    cluster.start_all();
    cluster.wait_ready();
    assert_refused(&cluster);
    assert_eq!(cluster.names("/"), ["a"]);
    cluster.assert_masters_agree();
}

/// Appends reach the masters through a chunkserver, so closing the key's connections does not stop them.
#[test]
fn revocation_stops_forwarded_appends_and_reads() {
    let cluster = Cluster::plan().masters(1).master_tables(SHORT_TOKENS).start();
    let ann = User::new(&cluster, "client", "ann");
    ann.tool(&cluster, "upload - /large")
        .run_with(&content::bytes(1, MIB))
        .ok();
    let (runtime, path) = (cluster.runtime(), fs_path("/log"));
    let client = runtime.block_on(connect(&ann.0));
    let reader = runtime.block_on(client.open(&fs_path("/large"))).unwrap();
    runtime
        .block_on(client.create_empty(&path, CreateOptions::default()))
        .unwrap();
    let file = runtime.block_on(client.open_file(&path)).unwrap();
    let confirmed = Arc::new(AtomicU64::new(0));
    let appending = runtime.spawn({
        let confirmed = Arc::clone(&confirmed);
        async move {
            loop {
                match file.append(&b"x"[..]).await {
                    Ok(_) => confirmed.fetch_add(1, Ordering::Relaxed),
                    Err(error) => return error,
                };
            }
        }
    });
    until("records are appended", DEADLINE, || {
        (confirmed.load(Ordering::Relaxed) > 20).then_some(())
    });

    revoke(&cluster, "client", "ann");
    let length = cluster.stat("/log").unwrap().length;
    until("the appends fail", DEADLINE, || appending.is_finished().then_some(()));
    let error = runtime.block_on(appending).unwrap();
    assert_eq!(cluster.stat("/log").unwrap().length, length, "a record came late");
    let unconfirmed = length - confirmed.load(Ordering::Relaxed);
    match error.code() {
        ErrorCode::OutcomeUnknown => assert!(unconfirmed <= 1),
        code => assert_eq!((code, unconfirmed), (ErrorCode::WrongKey, 0), "{}", error.report()),
    }
    let error = until("the reader's tokens expire", DEADLINE, || {
        runtime.block_on(reader.read_at(0, MIB)).err()
    });
    assert_eq!(error.code(), ErrorCode::WrongKey, "{}", error.report());
}

/// A program that was told "wrong key" would conclude that nothing has happened.
#[test]
fn a_command_that_ran_before_the_revocation_has_an_unknown_outcome() {
    let (cluster, proxies) = with_proxies(Cluster::plan().masters(1));
    operate(&cluster, "touch /log");
    // The operator bypasses the proxies, which are down meanwhile.
    let direct = cluster.node("m1").address.clone();
    // The append comes first: after an outage, a chunkserver cannot forward a record until it has reconnected.
    for (round, (name, kind)) in [("bob", CARRIED), ("ann", "Mkdir")].into_iter().enumerate() {
        let user = User::new(&cluster, "client", name);
        let client = cluster.runtime().block_on(connect_within(&user.0, DEADLINE));
        proxies.lose_next(kind, Loss::Outage);
        let task = cluster.runtime().spawn(async move {
            match kind {
                CARRIED => client
                    .open_file(&fs_path("/log"))
                    .await?
                    .append(&b"x"[..])
                    .await
                    .map(drop),
                _ => client.create_dir(&fs_path("/d")).await.map(drop),
            }
        });
        until("the answer is lost", DEADLINE, || {
            (proxies.lost().len() > round).then_some(())
        });
        let line = format!("admin key revoke {name} --role client --apply --masters {direct}");
        operate(&cluster, &line);
        proxies.heal();
        let done = cluster.runtime().block_on(task).unwrap();
        // A chunkserver may still get the stored answer.
        let is_honest = done
            .as_ref()
            .map_or_else(|error| error.is_outcome_unknown(), |()| kind == CARRIED);
        assert!(is_honest, "{kind}: {done:?}");
    }
    assert_eq!(cluster.names("/"), ["d", "log"]);
    assert_eq!(cluster.stat("/log").unwrap().length, 1);
}

#[test]
fn an_operator_key_can_be_revoked_but_not_by_itself() {
    let cluster = Cluster::plan().masters(1).start();
    let eve = User::new(&cluster, "operator", "eve");
    let own = eve.tool(&cluster, "admin key revoke eve --role operator --apply").run();
    assert_ne!(own.code(), 0, "{own}");
    assert_eq!(access(&cluster, "eve"), "full");
    let by_client = cluster
        .gabion()
        .args("admin key revoke eve --role operator --apply".split(' '));
    by_client.run().fails(DENIED, &["WRONG_ROLE"]);

    // A name is revoked in one role only.
    revoke(&cluster, "client", "eve");
    eve.may(&cluster, "admin key list");
    revoke(&cluster, "operator", "eve");
    for line in [
        "admin key list",
        "admin health",
        "admin report",
        "admin status",
        "whoami",
    ] {
        eve.tool(&cluster, line).run().fails(DENIED, &["WRONG_KEY", "revoked"]);
    }
}

#[test]
fn a_revoked_chunkserver_receives_no_replicas() {
    let plan = Cluster::plan().masters(1).chunkservers(4);
    let cluster = plan.short_timeouts(Detect::Chunkservers).start();
    revoke(&cluster, "chunkserver", "c4");
    cluster.wait_server("c4", false);
    cluster.gabion().args(["upload", "-", "/f"]).run_with(b"text").ok();
    assert!(cluster.locate("/f").servers.iter().all(|server| server.name != "c4"));
    let servers = cluster.status().servers;
    assert!(
        servers
            .iter()
            .all(|server| server.name != "c4" || server.health != Health::Alive)
    );
}

#[test]
fn revoked_chunkservers_return_with_their_data_under_new_keys() {
    let mut cluster = Cluster::plan().masters(1).start();
    operate(&cluster, "mkdir /d");
    cluster.gabion().args(["upload", "-", "/d/f"]).run_with(b"text").ok();
    operate(&cluster, "snapshot create /d@s");
    operate(&cluster, "snapshot lock /d@s --for 1d");
    for name in cluster.chunkservers() {
        revoke(&cluster, "chunkserver", &name);
        cluster.kill(&name);
    }
    for name in cluster.chunkservers() {
        let (new, config) = (format!("new-{name}"), &cluster.node(&name).config);
        cluster.issue("chunkserver", &new, &format!("{new}.key"));
        let text = std::fs::read_to_string(config).unwrap();
        let text = text.replacen(&format!("name = \"{name}"), &format!("name = \"{new}"), 1);
        std::fs::write(config, text.replace(&format!("{name}.key"), &format!("{new}.key"))).unwrap();
        cluster.start(&name);
        cluster.wait_server(&new, true);
        assert_eq!(access(&cluster, &name), "revoked");
    }
    assert_eq!(operate(&cluster, "cat /d/.snapshot/s/f").text(), "text");
    cluster.gabion().args(["upload", "-", "/d/g"]).run_with(b"text").ok();
    assert_eq!(cluster.fresh_status().servers.len(), 3);
}

#[test]
fn a_grant_is_suspended_and_reported_until_its_directory_is_back() {
    let cluster = Cluster::plan().masters(1).start();
    operate(&cluster, "mkdir -p /teams/a/d");
    operate(&cluster, "admin key grant ann /teams/a --write --apply");
    operate(&cluster, "snapshot create /teams@s");
    let ann = User::new(&cluster, "client", "ann");
    for (away, back) in [
        (&["mv /teams /former"][..], &["mv /former /teams"][..]),
        (&["rm -r /teams/a"], &["trash restore /teams/a"]),
        (
            &["mv /teams/a /old", "mkdir -p /teams/a/d"],
            &["mv /teams/a /new", "mv /old /teams/a"],
        ),
        (&["rm -r /teams/a"], &["trash restore --parents /teams/a/d"]),
        (&["rm -r --now /teams/a"], &["snapshot restore /teams@s"]),
        (
            &["rm -r --now /teams/a", "mkdir -p /teams/a/d"],
            &["admin key grant ann /teams/a --write --apply"],
        ),
    ] {
        for line in away {
            operate(&cluster, line);
        }
        ann.may_not(&cluster, "ls /teams/a/d");
        let found = cluster.await_finding("GRANTS_ORPHANED", 8);
        assert!(
            found.to_string().contains("ann") && !found.to_string().contains("/teams"),
            "{found}"
        );
        let listed = operate(&cluster, "admin key list");
        assert!(listed.stderr.contains("/teams/a is granted to ann"), "{listed}");
        let shown = operate(&cluster, "admin key show ann");
        assert!(shown.to_string().contains("write /teams/a (suspended)"), "{shown}");
        for line in back {
            operate(&cluster, line);
        }
        ann.may(&cluster, "ls /teams/a/d");
        cluster.await_no_finding("GRANTS_ORPHANED");
    }
    let planned = operate(&cluster, "admin key grant bob /teams/a --write");
    assert!(planned.stderr.contains("on /teams/a or below it: ann"), "{planned}");
}

#[test]
fn a_grant_resumes_when_its_directory_is_restored_from_versions() {
    let cluster = Cluster::plan().masters(1).start();
    let (_, bob) = super::two_teams(&cluster);
    operate(&cluster, "versions enable /teams");
    let at = gabion_protocol::text::exact_time(crate::namespace::restores::moment());
    for away in ["rm -r /teams/b", "mv /teams/b /teams/moved"] {
        operate(&cluster, away);
        bob.may_not(&cluster, "cat /teams/b/secret");
        operate(&cluster, &format!("versions restore /teams --at {at}"));
        assert_eq!(bob.may(&cluster, "cat /teams/b/secret"), "text", "{away}");
    }
}
