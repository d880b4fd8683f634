//! After its retirement, the old root key opens nothing.

use std::path::Path;
use std::sync::Arc;

use gabion_protocol::backup::BackupDirectory;
use gabion_protocol::hello::{Hello, Target};
use gabion_protocol::ids::{ChunkId, Generation, Incarnation, Ino, RequestId, SessionId, StateTime, UploadGeneration};
use gabion_protocol::keys::{Identity, Role, RootKey, unwrap_connection_key};
use gabion_protocol::messages::master::{
    AppendBatch, AppendCommand, Call, ChunkserverCall, Response, Seal, SharedChunk, SignedAppend,
};
use gabion_protocol::net::{Acceptor, Connection, Dialer, accept, dial};
use gabion_protocol::{ErrorCode, WireError};
use gabion_tests::{Cluster, DEADLINE, MIB, content, until};

use super::{
    NEW, OLD, assert_content, configure, master_tool, prepare_retirement, restart, status, try_to_retire, upload,
};
use crate::security::{DENIED, code, operate};

fn root(cluster: &Cluster, file: &str) -> RootKey {
    RootKey::load(&cluster.path().join(file)).unwrap()
}

fn identity(role: Role, name: &str) -> Identity {
    let id = name.to_owned();
    Identity { role, id }
}

/// Returns a dialer for masters, with a key from the root key in `file`.
fn dialer(cluster: &Cluster, file: &str, role: Role, name: &str) -> Dialer {
    let (identity, key) = root(cluster, file).key_for(&identity(role, name));
    Dialer {
        identity,
        key,
        // The masters remember the incarnation of every master that connects.
        incarnation: Incarnation([1; 16]),
        ..cluster.dialer()
    }
}

fn connect(cluster: &Cluster, (address, dialer): &(String, Dialer)) -> Result<Connection, WireError> {
    cluster.runtime().block_on(dial(address, dialer, DEADLINE))
}

/// Returns both addresses of `master`, each with a dialer whose key is from the old root key.
fn old_ways_to_master(cluster: &Cluster, master: &str) -> Vec<(String, Dialer)> {
    let node = cluster.node(master);
    vec![
        (node.address.clone(), dialer(cluster, OLD, Role::Operator, "eve")),
        (node.address.clone(), dialer(cluster, OLD, Role::Chunkserver, "c9")),
        (
            node.raft_address.clone().unwrap(),
            dialer(cluster, OLD, Role::Master, "9"),
        ),
    ]
}

/// Returns the address of `chunkserver`, and a dialer with a ticket that was issued to an old key.
fn old_way_to_chunkserver(cluster: &Cluster, chunkserver: &str) -> (String, Dialer) {
    let way = old_ways_to_master(cluster, &cluster.wait_leader()).remove(0);
    let server = cluster.number_of(chunkserver);
    let answer = cluster.call(&connect(cluster, &way).unwrap(), &Call::Access { server }, DEADLINE);
    let Ok(Response::Access(access)) = answer else {
        panic!("no ticket: {answer:?}");
    };
    let dialer = Dialer {
        key: unwrap_connection_key(&way.1.key, &access.ticket, &access.wrapped_key),
        ticket: Some(access.ticket),
        target: Target {
            role: Role::Chunkserver,
            id: None,
        },
        ..way.1
    };
    (access.address, dialer)
}

/// Waits until each server answers, and asserts that it never accepts the old key.
#[track_caller]
fn assert_refused(cluster: &Cluster, ways: &[(String, Dialer)]) {
    for way in ways {
        until(&format!("{} refuses {}", way.0, way.1.identity), DEADLINE, || {
            (code(connect(cluster, way)) == ErrorCode::WrongKey).then_some(())
        });
    }
}

/// Returns whether the leader accepts the signature of a record whose writer has a key from the root key in `file`.
fn is_signature_accepted(cluster: &Cluster, file: &str) -> bool {
    let writer = dialer(cluster, file, Role::Client, "eve");
    let (opened, random) = (StateTime(0), 1);
    let command = AppendCommand {
        writer: writer.identity,
        request: RequestId {
            session: SessionId { opened, random },
            sequence: 1,
        },
        answered_below: 1,
        file: Ino(1),
        lease: None,
        length: 1,
        crc: 0,
    };
    let chunk = SharedChunk {
        stock: Ino(1),
        generation: UploadGeneration(1),
        seal: Seal {
            chunk: ChunkId::from_bytes([0; 14]),
            generation: Generation(1),
            file_offset: 0,
            length: 1,
            crc: 0,
            members: Vec::new(),
        },
    };
    let records = vec![SignedAppend::sign(command, &writer.key)];
    let request = Call::Chunkserver(ChunkserverCall::Append(Box::new(AppendBatch { chunk, records })));
    until("the leader checks the record", DEADLINE, || {
        let address = cluster.node(&cluster.leader()?).address.clone();
        let carrier = connect(cluster, &(address, dialer(cluster, NEW, Role::Chunkserver, "c9"))).ok()?;
        match cluster.call(&carrier, &request, DEADLINE) {
            Ok(_) => Some(true),
            Err(error) => (error.code == ErrorCode::WrongRole).then_some(false),
        }
    })
}

#[test]
fn every_port_closes_and_refuses_connections_with_old_keys() {
    let mut cluster = Cluster::plan().start();
    prepare_retirement(&mut cluster);
    let (masters, chunkservers) = (cluster.masters(), cluster.chunkservers());
    let mut ways = Vec::from_iter(masters.iter().flat_map(|name| old_ways_to_master(&cluster, name)));
    ways.extend(chunkservers.iter().map(|name| old_way_to_chunkserver(&cluster, name)));
    let open = Vec::from_iter(ways.iter().map(|way| connect(&cluster, way).unwrap()));
    operate(&cluster, "admin root retire --force");
    assert!(is_signature_accepted(&cluster, OLD), "a plan changes nothing");
    assert!(!open.iter().any(Connection::is_closed));

    try_to_retire(&cluster).ok();
    until("all connections are closed", DEADLINE, || {
        open.iter().all(Connection::is_closed).then_some(())
    });
    assert_refused(&cluster, &ways);
    assert!(!is_signature_accepted(&cluster, OLD) && is_signature_accepted(&cluster, NEW));
    restart(&mut cluster, "c1");
    assert_refused(&cluster, &ways);

    // Without a majority, the master cannot learn anything from the log. Its configuration still has the old root key.
    cluster.kill_all();
    cluster.start("m1");
    assert_refused(&cluster, &old_ways_to_master(&cluster, "m1"));
    let old = root(&cluster, OLD);
    let stand_in = Acceptor {
        cluster: old.cluster,
        identity: identity(Role::Master, "2"),
        boot: 99,
        incarnation: Incarnation::random(),
        admit: Arc::new(move |hello: &Hello| Ok(old.key.identity_key(old.cluster, &hello.from.identity))),
        check: None,
        tls: cluster.dialer().tls,
    };
    cluster.runtime().block_on(async {
        let address = cluster.node("m2").raft_address.as_ref().unwrap();
        let listener = tokio::net::TcpListener::bind(address).await.unwrap();
        for _ in 0..4 {
            let (socket, _) = tokio::time::timeout(DEADLINE, listener.accept())
                .await
                .unwrap()
                .unwrap();
            assert!(accept(socket, &stand_in).await.is_err(), "m1 trusts the old root key");
        }
    });
    cluster.start_all();
    cluster.wait_ready();

    let joining = cluster.prepare_joining_master();
    configure(&cluster, &joining, &[NEW, OLD]);
    cluster.start(&joining);
    let ways = old_ways_to_master(&cluster, &joining);
    assert_refused(&cluster, &ways);
    let (client, raft) = (&ways[0].0, &ways[2].0);
    operate(
        &cluster,
        &format!("admin raft add 4 --raft {raft} --client {client} --apply"),
    );
    assert_refused(&cluster, &ways);
    cluster.assert_masters_agree();
}

#[test]
fn a_backup_from_before_the_rotation_does_not_bring_back_the_old_root_key() {
    let mut cluster = Cluster::plan().masters(1).start();
    let bytes = content::bytes(1, MIB);
    upload(&cluster, "/file", &bytes);
    let [before, after] = ["before", "after"].map(|name| cluster.scratch(name));
    let back_up = |cluster: &Cluster, to: &Path| {
        operate(cluster, &format!("admin backup create {}", to.display()));
    };
    back_up(&cluster, &before);
    prepare_retirement(&mut cluster);
    let restore = |cluster: &Cluster, from: &Path| {
        master_tool(cluster, "restore --config m1.toml --keep-access --apply --from")
            .arg(from)
            .run()
    };
    let lose_directory = |cluster: &Cluster| std::fs::remove_dir_all(&cluster.node("m1").dir).unwrap();
    // The chunkservers keep running, with other keys than the backup knows.
    let resume = |cluster: &mut Cluster, oldest: u32| {
        cluster.start("m1");
        cluster.wait_ready();
        assert_content(cluster, "/file", &bytes);
        assert_eq!(status(cluster)["oldest"], oldest);
        // A chunkserver learns of the restore from the reply to its first heartbeat.
        until("the chunkservers have registered their new keys", DEADLINE, || {
            (status(cluster)["old_servers"] == serde_json::json!([])).then_some(())
        });
        if oldest == 2 {
            assert_refused(cluster, &old_ways_to_master(cluster, "m1"));
        }
    };

    cluster.kill("m1");
    lose_directory(&cluster);
    restore(&cluster, &before).fails(4, &["previous_key_file", "--unfinished-rotation"]);
    let midway = master_tool(
        &cluster,
        "restore --config m1.toml --keep-access --unfinished-rotation --apply --from",
    );
    let midway = midway.arg(&before).run().ok();
    assert!(midway.stderr.contains("root key 1 will be accepted"), "{midway}");
    resume(&mut cluster, 1);
    try_to_retire(&cluster).ok();
    back_up(&cluster, &after);
    cluster.verify().arg("backup").arg(&after).run().ok();

    // The directory remembers the retirement.
    cluster.kill("m1");
    restore(&cluster, &before).ok();
    resume(&mut cluster, 2);

    cluster.kill("m1");
    lose_directory(&cluster);
    configure(&cluster, "m1", &[OLD]);
    restore(&cluster, &after).fails(DENIED, &[OLD, "retired"]);
    configure(&cluster, "m1", &[NEW]);
    let restored = restore(&cluster, &before).ok();
    assert!(restored.stderr.contains("use root key 2 (fingerprint"), "{restored}");
    configure(&cluster, "m1", &[NEW, OLD]);
    resume(&mut cluster, 2);
    cluster.assert_clean();
}

#[test]
fn an_earlier_backup_heeds_the_retirement_in_a_later_one() {
    let mut cluster = Cluster::plan().masters(1).start();
    let backups = cluster.scratch("backups");
    let back_up = format!("admin backup create {}", backups.display());
    operate(&cluster, &back_up);
    prepare_retirement(&mut cluster);
    try_to_retire(&cluster).ok();
    operate(&cluster, &back_up);
    cluster.kill("m1");
    std::fs::remove_dir_all(&cluster.node("m1").dir).unwrap();

    let restore = |key| {
        configure(&cluster, "m1", &[key]);
        let tool = master_tool(&cluster, "restore --config m1.toml --number 1 --from");
        tool.arg(&backups).run()
    };
    restore(OLD).fails(DENIED, &[OLD, "retired"]);
    restore(NEW).ok();
    // A damaged later backup must not block the earlier one.
    std::fs::write(BackupDirectory::at(&backups).manifest_path(2), "damaged").unwrap();
    restore(NEW).ok();
}
