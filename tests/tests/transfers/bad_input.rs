//! Bad input: each a clear error with the exit code of the one table, nothing lost, nothing half-written.
//!
//! Exit codes: 2 usage, 3 not found, 4 exists or precondition, 5 unavailable, 6 not authorised.

#![allow(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

use std::path::Path;

use gabion_protocol::frame::Kind;
use gabion_protocol::keys::{Identity, Key, KeyFile, KeyOwner, Role};
use gabion_protocol::messages::encode;
use gabion_protocol::messages::master::{Call, Envelope, Freshness, Query, Response};
use gabion_tests::cluster::{Cluster, fs_path};
use gabion_tests::command::{Outcome, left_in};
use gabion_tests::{DEADLINE, Detect, until};
use std::os::unix::fs::PermissionsExt as _;

/// Runs every case and reports all that are wrong, not only the first.
#[derive(Default)]
struct Table {
    wrong: Vec<String>,
    count: usize,
}

impl Table {
    fn case(&mut self, what: &str, outcome: &Outcome, code: i32, words: &[&str]) {
        self.count += 1;
        if let Some(why) = outcome.unlike(code, words) {
            self.wrong.push(format!("{what}: {why}"));
        }
    }

    #[track_caller]
    fn end(self) {
        let (wrong, count) = (self.wrong.len(), self.count);
        assert!(
            self.wrong.is_empty(),
            "{wrong} of {count} cases:\n{}",
            self.wrong.join("\n\n")
        );
    }
}

/// Words that are in every message: it says that it is an error, and of which kind.
fn with_code<'a>(code: &'a str, words: &[&'a str]) -> Vec<&'a str> {
    [&["error[", code][..], words].concat()
}

/// Paths that are missing, exist, are directories, are none, are too long or forbidden.
#[test]
fn paths() {
    let cluster = Cluster::borrowed();
    let gabion = |line: &str| cluster.gabion().args(line.split(' ')).run();
    gabion("mkdir -p /dir/below").ok();
    cluster.assert_stored(cluster.gabion().args(["upload", "-", "/file"]).run_with(b"content"));
    let local = cluster.scratch("local");
    std::fs::write(&local, b"new").unwrap();
    let local = local.display().to_string();
    let downloads = cluster.scratch("downloads");
    std::fs::create_dir(&downloads).unwrap();
    let out = downloads.join("out").display().to_string();
    let dir = downloads.display().to_string();
    let long_name = format!("/{}", "n".repeat(256));
    let long_path = format!("/{}", "n/".repeat(2100));
    let deep = "/d".repeat(129);

    let mut table = Table::default();
    let mut case = |line: String, code: i32, words: &[&str]| {
        let outcome = gabion(&line);
        table.case(&line.chars().take(100).collect::<String>(), &outcome, code, words);
    };
    let not_found = |words: &[&'static str]| with_code("NOT_FOUND", words);
    case("cat /missing".into(), 3, &not_found(&["/missing"]));
    case(format!("download /missing {out}"), 3, &not_found(&["/missing"]));
    case("stat /missing".into(), 3, &not_found(&["/missing"]));
    case("list /missing".into(), 3, &not_found(&["/missing"]));
    case("rm /missing".into(), 3, &not_found(&["/missing"]));
    case("mv /missing /other".into(), 3, &not_found(&["/missing"]));
    case("checksum /missing".into(), 3, &not_found(&["/missing"]));
    case("chunks /missing".into(), 3, &not_found(&["/missing"]));
    case(
        "upload /no/such/local/file /x".into(),
        3,
        &["error[", "/no/such/local/file"],
    );
    case(format!("upload {local} /no/parent/x"), 3, &not_found(&["/no/parent"]));
    case("mkdir /no/parent".into(), 3, &not_found(&["/no"]));
    case(format!("download /file {dir}/no/such/out"), 3, &["error[", "no/such"]);

    case(format!("upload {local} /file"), 4, &with_code("EXISTS", &["/file"]));
    case("mkdir /dir".into(), 4, &with_code("EXISTS", &["/dir"]));
    case("mv -T /file /dir".into(), 4, &["error[", "/dir"]);
    case("cat /dir".into(), 4, &with_code("IS_DIRECTORY", &["/dir"]));
    case("rm /dir".into(), 4, &["error[", "/dir", "-r"]);
    case(format!("download /dir {out}"), 4, &["error[", "/dir", "-r"]);
    case(format!("upload {dir} /x"), 4, &["error[", &dir, "-r"]);
    case("list /file/below".into(), 4, &with_code("NOT_DIRECTORY", &["/file"]));
    case(
        format!("upload {local} /file/below"),
        4,
        &with_code("NOT_DIRECTORY", &["/file"]),
    );
    case("mkdir /file/below".into(), 4, &with_code("NOT_DIRECTORY", &["/file"]));
    case("mv /dir /dir/below/inside".into(), 2, &["error", "/dir"]);

    for (bad, words) in [
        (long_name.as_str(), &["255"][..]),
        (&long_path, &["4096"]),
        (&deep, &["128"]),
        ("/dir/../file", &[".."]),
        ("/dir/./file", &["."]),
        ("relative", &["/relative"]),
        ("", &["error"]),
    ] {
        case(format!("cat {bad}"), 2, words);
        case(format!("mkdir {bad}"), 2, words);
        case(format!("rm -r {bad}"), 2, words);
        case(format!("upload {local} {bad}"), 2, words);
    }
    for line in ["", "frobnicate", "list --frobnicate", "upload", "rm"] {
        case(line.into(), 2, &[]);
    }
    case(format!("upload --chunk-size 3 {local} /x"), 2, &["chunk"]);
    case(format!("upload --replicas 0 {local} /x"), 2, &["replicas"]);
    case(format!("upload --replicas 11 {local} /x"), 2, &["replicas"]);
    table.end();

    std::fs::write(downloads.join("there"), b"mine").unwrap();
    gabion(&format!("download /file {dir}/there")).fails(4, &["there", "exists"]);
    assert_eq!(
        std::fs::read(downloads.join("there")).unwrap(),
        b"mine",
        "a local file is not replaced unasked"
    );

    // Nothing lost, nothing half-written, here or there.
    assert_eq!(left_in(&downloads), [("there".into(), 4)]);
    assert_eq!(cluster.names("/"), ["dir", "file"]);
    assert_eq!(cluster.names("/dir"), ["below"]);
    assert_eq!(gabion("cat /file").ok().stdout, b"content");
    // No state of the cluster makes it right, so it is wrong usage (2) and not a precondition (4).
    gabion("rm -r /").fails(2, &["cannot remove /", "gabion list /"]);
    assert_eq!(cluster.names("/"), ["dir", "file"]);
}

/// Work on many files goes on past failures, lists them at the end, and exits 8.
#[test]
fn many_files_of_which_some_fail() {
    let cluster = Cluster::borrowed();
    let dir = cluster.scratch("tree");
    std::fs::create_dir(&dir).unwrap();
    for name in ["a", "b", "c"] {
        std::fs::write(dir.join(name), name).unwrap();
    }
    cluster.assert_stored(cluster.gabion().args(["upload", "-r"]).arg(&dir).arg("/").run());
    std::fs::write(dir.join("d"), b"new").unwrap();
    let outcome = cluster
        .gabion()
        .args(["upload", "-r"])
        .arg(dir.join("."))
        .arg("/tree")
        .run();
    outcome.fails(8, &["/tree/a", "/tree/b", "/tree/c", "exist"]);
    assert_eq!(
        cluster.gabion().args(["cat", "/tree/d"]).run().ok().stdout,
        b"new",
        "the rest was done"
    );
    let outcome = cluster
        .gabion()
        .args(["cat", "/tree/a", "/tree/missing", "/tree/b"])
        .run();
    assert_eq!(outcome.text(), "ab", "{outcome}");
    outcome.fails(8, &["/tree/missing"]);
}

/// A hostile peer sends what no client of ours would: a path with NUL or `..`, a message cut short, bytes that are no
/// message, a frame that promises gigabytes. It is refused; the master lives on and serves others.
#[test]
fn what_only_a_hostile_peer_sends() {
    // With a single master, the upload at the end is served by the one that got the bad messages.
    let mut cluster = Cluster::plan().masters(1).start();
    let leader = cluster.wait_leader();
    let query = |path: &str| {
        let query = Query::Stat { path: fs_path(path) };
        encode(&Envelope::new(Call::query(query, Freshness::Linearizable)))
    };
    let forged = |from: &str, to: &str| {
        let (mut bytes, from) = (query(from), from.as_bytes());
        let at = bytes.windows(from.len()).position(|window| window == from).unwrap();
        bytes[at..at + from.len()].copy_from_slice(to.as_bytes());
        bytes
    };
    let good = query("/a");
    for (what, message) in [
        ("NUL", forged("/aXb", "/a\0b")),
        ("dots", forged("/aXYZ", "/a/..")),
        ("relative", forged("/abc", "zabc")),
        ("cut short", good[..good.len() - 1].to_vec()),
        ("with a tail", [&good[..], b"tail"].concat()),
        ("nonsense", vec![0xff; 1000]),
        ("empty", Vec::new()),
    ] {
        let connection = cluster.dial(&leader, DEADLINE).unwrap();
        let call = connection.call_raw(Kind::MasterRequest, message, bytes::Bytes::new(), DEADLINE);
        let answered = cluster.runtime().block_on(call);
        let refused = match answered {
            Err(_) => true,
            Ok(frame) => {
                gabion_protocol::messages::decode::<Result<Response, gabion_protocol::WireError>>(&frame.message)
                    .is_ok_and(|answer| answer.is_err())
            }
        };
        assert!(refused, "{what} was taken");
    }
    for address in [
        cluster.node(&leader).address.clone(),
        cluster.node("c1").address.clone(),
    ] {
        for garbage in [
            &b"GET / HTTP/1.1\r\n\r\n"[..],
            &[0xff; 64],
            b"GBN1\x01\x10\0\0\0\0\0\0\0\0\0\x01\xff\xff\xff\xff\xff\xff\xff\xff\0\0\0\0",
        ] {
            use std::io::{Read as _, Write as _};
            let mut socket = std::net::TcpStream::connect(&address).unwrap();
            socket.set_read_timeout(Some(DEADLINE)).unwrap();
            socket.write_all(garbage).unwrap();
            let mut answer = Vec::new();
            // Closed or reset: both are refusals. A time-out is not.
            let ended = (&mut socket).take(1 << 16).read_to_end(&mut answer);
            let timed_out = ended.is_err_and(|error| error.kind() == std::io::ErrorKind::WouldBlock);
            assert!(!timed_out, "{address} keeps a stranger's connection: {answer:?}");
        }
    }
    cluster.assert_all_run();
    cluster.gabion().args(["upload", "-", "/f"]).run_with(b"x").ok();
}

fn key_file(path: &Path, key: &KeyFile) -> String {
    key.create(path).unwrap();
    path.display().to_string()
}

/// Wrong keys, wrong roles, other clusters: not authorised, with code 6, and the message says which file to look at.
#[test]
fn keys_and_roles() {
    // With three masters, only the role prevents the removal of one.
    let cluster = Cluster::plan().start();
    let root = KeyFile::load(&cluster.path().join("root.key")).unwrap();
    let who = |role, id: &str| Identity {
        role,
        id: id.to_owned(),
    };
    let client = root.issue(who(Role::Client, "tester"));
    let other_cluster = KeyFile::new_root().issue(who(Role::Client, "tester"));
    let forged = KeyFile {
        key: Key::random(),
        ..client.clone()
    };
    let risen = KeyFile {
        holder: KeyOwner::One(who(Role::Operator, "tester")),
        ..client.clone()
    };
    let chunkserver = root.issue(who(Role::Chunkserver, "c1"));
    let file = |name: &str, key: &KeyFile| key_file(&cluster.scratch(name), key);

    let mut table = Table::default();
    for (what, path, words) in [
        (
            "the key of another cluster",
            file("other", &other_cluster),
            &["WRONG_CLUSTER"][..],
        ),
        ("a forged key", file("forged", &forged), &["WRONG_KEY"]),
        (
            "a client that says it is an operator",
            file("risen", &risen),
            &["WRONG_KEY"],
        ),
        ("a root key", file("root", &root), &["root"]),
        ("a chunkserver's key", file("server", &chunkserver), &["WRONG_ROLE"]),
    ] {
        for line in ["list /", "mkdir /x"] {
            // A wrong key is no reason to retry. A command that did retry would hang.
            let outcome = cluster
                .gabion()
                .env("GABION_WAIT", "1h")
                .env("GABION_KEY_FILE", &path)
                .args(line.split(' '))
                .run();
            table.case(what, &outcome, 6, words);
        }
    }
    let open = file("open", &client);
    std::fs::set_permissions(&open, std::fs::Permissions::from_mode(0o644)).unwrap();
    let outcome = cluster.gabion().env("GABION_KEY_FILE", &open).args(["list", "/"]).run();
    table.case("a key others can read", &outcome, 6, &["chmod 600", "open"]);
    let garbage = cluster.scratch("garbage");
    std::fs::write(&garbage, "key = \"hello\"").unwrap();
    std::fs::set_permissions(&garbage, std::fs::Permissions::from_mode(0o600)).unwrap();
    let outcome = cluster
        .gabion()
        .env("GABION_KEY_FILE", &garbage)
        .args(["list", "/"])
        .run();
    table.case("no key at all in the file", &outcome, 6, &["garbage"]);
    assert!(!outcome.stderr.contains("hello"), "what may be a key is never shown");
    let outcome = cluster
        .gabion()
        .env("GABION_KEY_FILE", "/no/such.key")
        .args(["list", "/"])
        .run();
    table.case("no such key file", &outcome, 2, &["/no/such.key"]);
    for line in [
        "admin raft remove 1 --apply",
        "admin raft transfer-leader",
        "admin raft snapshot",
    ] {
        let outcome = cluster.gabion().args(line.split(' ')).run();
        table.case(line, &outcome, 6, &["WRONG_ROLE", "operator"]);
    }
    table.end();
    assert_eq!(cluster.names("/"), Vec::<String>::new());
    assert_eq!(cluster.status().masters.len(), 3);
}

/// No master reachable, no majority: code 5 after the time one is willing to wait, naming each master and what it said;
/// a read is not answered from a minority's memory.
#[test]
fn nobody_there() {
    // A debug directive turns the summaries of repeated warnings off, so that the length of the log counts the attempts.
    let every_line = || vec![("RUST_LOG", "info,openraft=error,no_such_module=debug".to_owned())];
    let plan = Cluster::plan().short_timeouts(Detect::Leader);
    let plan = ["m1", "m2", "m3"]
        .iter()
        .fold(plan, |plan, name| plan.environment(name, every_line()));
    let mut cluster = plan.start();
    cluster.gabion().args(["mkdir", "/before"]).run().ok();
    let mut table = Table::default();
    let unused = cluster.spare_address(1);
    let outcome = cluster
        .gabion()
        .args(["--masters", &unused, "--wait", "1s", "list", "/"])
        .run();
    table.case("nothing listens", &outcome, 5, &[&unused, "refused"]);
    // The first label is too long for DNS, so the lookup fails without depending on a name server.
    let unknown = format!("{}.invalid:7001", "no-such-host-".repeat(5));
    let outcome = cluster
        .gabion()
        .args(["--masters", &unknown, "--wait", "1s", "list", "/"])
        .run();
    table.case("no such host", &outcome, 5, &[&unknown]);
    let outcome = cluster.gabion().without("GABION_MASTERS").args(["list", "/"]).run();
    table.case("no masters are configured", &outcome, 2, &["GABION_MASTERS"]);
    for variable in ["GABION_MASTERS", "GABION_KEY_FILE"] {
        let outcome = cluster.gabion().env(variable, "").args(["list", "/"]).run();
        table.case("set to nothing counts as unset", &outcome, 2, &["configured", variable]);
    }
    cluster.gabion().env("GABION_WAIT", "").args(["list", "/"]).run().ok();
    let outcome = cluster.gabion().env("GABION_WAIT", "soon").args(["list", "/"]).run();
    table.case("no time", &outcome, 2, &["GABION_WAIT"]);
    let outcome = cluster.gabion().args(["--masters", "nonsense", "list", "/"]).run();
    table.case("not an address", &outcome, 2, &["nonsense", "host:port"]);

    let leader = cluster.wait_leader();
    let others: Vec<_> = cluster.masters().into_iter().filter(|name| *name != leader).collect();
    others.iter().for_each(|name| cluster.kill(name));
    // For a moment the leader would still take a command, and nobody could say what becomes of it.
    until("the leader knows that it is alone", DEADLINE, || {
        let asked = cluster.gabion().args(["--wait", "1s", "list", "/"]).run();
        (asked.code() == 5).then_some(())
    });
    for line in ["mkdir /x", "list /", "stat /before", "rm /before"] {
        let words: Vec<_> = line.split(' ').collect();
        // A command that ignored the option would hang.
        let tool = cluster.gabion().env("GABION_WAIT", "1h");
        let outcome = tool.args(["--wait", "3s"]).args(&words).run();
        let addresses: Vec<_> = others.iter().map(|name| cluster.node(name).address.clone()).collect();
        let mut said: Vec<_> = addresses.iter().map(String::as_str).collect();
        said.extend(["tried", "help"]);
        table.case(&format!("no majority: {line}"), &outcome, 5, &said);
    }
    let outcome = cluster
        .gabion()
        .args(["--wait", "2s", "upload", "-", "/x"])
        .run_with(b"x");
    table.case("no majority: upload", &outcome, 5, &["tried"]);
    table.end();
    let lines = cluster.node(&leader).process().log().lines().count();
    assert!(
        lines < 3000,
        "{leader} wrote {lines} lines about masters that are down: it asks without a pause"
    );
    let await_once = |cluster: &Cluster, server: &str, words: &str| {
        let count = || cluster.node(server).process().log().matches(words).count();
        until(&format!("{server} logs: {words}"), DEADLINE, || {
            (count() > 0).then_some(())
        });
        assert_eq!(count(), 1, "{server}: {words}");
    };
    await_once(&cluster, &leader, "cannot reach a majority of the masters");
    await_once(&cluster, "c1", "no leader is answering");
    cluster.start_all();
    cluster.wait_ready();
    await_once(&cluster, &leader, "the masters have a leader again");
    await_once(&cluster, "c1", "heartbeats again");
    // What was not answered may have been logged by the lone leader and carried out later; the upload may not appear.
    assert!(!cluster.names("/").contains(&"x".to_owned()) || cluster.stat("/x").unwrap().length == 0);
    cluster.assert_clean();
}

#[test]
fn standard_error_that_cannot_be_written_changes_no_exit_code() {
    let cluster = Cluster::plan().masters(1).chunkservers(1).start();
    for (program, line, code) in [
        ("gabion", "-v upload --replicas 1 - /file", 0),
        ("gabion", "cat /file /missing", 8),
        ("gabion", "stat /missing", 3),
        ("gabion-verify", "replicas /", 0),
        ("gabion-master", "--check-config", 2),
    ] {
        let run = |redirection: &str| {
            let shell = cluster.access().tool(Path::new("/bin/sh"));
            let shell = shell.args(["-c", &format!("exec \"$0\" {line} {redirection}")]);
            shell.arg(cluster.program(program)).run_with(b"data")
        };
        assert_eq!(run("2>/dev/full").code(), code, "{program} {line}");
    }
}
