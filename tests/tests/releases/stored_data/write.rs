//! Writes what a release leaves to all later ones: the directories of a small cluster, packed, and a list of all it holds, as
//! the release's own programs wrote and tell it.
//!
//! ```text
//! ops/cargo run --profile trial --example write-released -- NAME [PROGRAMS]
//! ```
//!
//! NAME becomes a directory beside this file, which you commit. Then add a test for it to `stored_data`.
//! PROGRAMS is the directory of the release's programs, by default those of this build. You must be root, and able to mount.

#![allow(clippy::unwrap_used, reason = "it ends where something fails, and says where")]

use std::path::Path;

use gabion_protocol::tls::TlsMode;
use gabion_tests::command::Tool;
use gabion_tests::mount::Mount;
use gabion_tests::sample::{self, level2, level3, level4, level5};
use gabion_tests::{Cluster, DEADLINE, MIB, Plan, catalogue, released, until};
use rustix::process::Signal;

/// Is removed before the end, as an operator does it.
const LEAVES: &str = "c5";
/// The key of the last grant, which the crash leaves only in the logs of two masters. Release 0.2.0 had it only in their journals.
const LAST_GRANT: &str = "in-the-journal";
/// What is removed leaves the disks soon, and a removed server the masters' rows.
const SHORT: &str = "[timing]\ntoken = \"10s\"\nupload_lease = \"10s\"\n";

fn main() {
    let mut arguments = std::env::args().skip(1);
    let name = arguments.next().expect("the release's name is an argument");
    let programs = arguments.next();
    let _host = released::hold_host();
    let plan = || {
        let plan = Cluster::plan().master_tables(SHORT).host(released::HOST);
        // The sample locks versions for decades. Releases before 0.5.0 allow that by default.
        let plan = match programs {
            None => plan.master_tables("cluster.max_retention = \"36525d\""),
            Some(_) => plan,
        };
        programs
            .iter()
            .map(Path::new)
            .fold(plan.tls(TlsMode::Prefer), Plan::programs)
    };
    let to = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests/releases/stored_data")
        .join(name);
    std::fs::create_dir_all(&to).unwrap();
    write_sample(plan(), plan().host(released::PEER_HOST), &to);
    write_open_restore(plan(), &to);
    eprintln!("{} holds the data and what is in it", to.display());
}

/// Writes a cluster with one of everything, its backup, its catalogue and the peer of its mirrors.
fn write_sample(plan: Plan, peer: Plan, to: &Path) {
    let mut cluster = plan.chunkservers(5).start();
    sample::fill(&cluster);
    level2::fill(&cluster);
    level2::fill_through_mount(&cluster);
    remove_server(&mut cluster);
    level3::fill(&cluster);
    level3::mounts::fill(&cluster);
    level3::grants::assert_enforced(&cluster);
    let mut peer = peer.masters(1).start();
    level4::fill(&cluster, &peer);
    level5::fill(&cluster, &peer);
    level5::fill_through_mount(&cluster);
    peer.kill_all();
    let keys = ["root", "client", "operator", "c1", "c2", "c3"];
    pack(&peer, &["m1", "c1", "c2", "c3"], &keys, &to.join("peer.tar.gz"));
    sample::settle(&cluster);
    // What operators have said.
    for line in [
        "server maintenance c3 --for 7d --apply",
        "balance stop --apply",
        "config set cluster.encrypted_disks expected --apply",
        "tls require --force --apply",
    ] {
        cluster.operator().arg("admin").args(line.split(' ')).run().ok();
    }
    until("the stopped balancing is a finding, and can be muted", DEADLINE, || {
        let mute = ["admin", "health", "mute", "SWITCHED_OFF", "--for", "30d"];
        (cluster.operator().args(mute).run().code() == 0).then_some(())
    });
    // One master has a state of its own to send, the others have their logs.
    cluster.operator().args(["admin", "raft", "snapshot"]).run().ok();
    cluster.gabion().args(["touch", "/after-the-snapshot"]).run().ok();
    // The masters keep a file that has lost its name for as long as a program has it open.
    let mut mount = Mount::start(&cluster, &[]);
    let mut program = mount.program();
    program.run("fd = open('unlinked', O_CREAT | O_RDWR); write(fd, b'still open'); fsync(fd); unlink('unlinked')");
    program.run("fd = open('trashed', O_CREAT | O_RDWR); write(fd, b'open in the trash'); fsync(fd)");
    cluster.gabion().args(["rm", "/trashed"]).run().ok();
    let kept = catalogue::all(&cluster);
    cluster.assert_clean();
    back_up(&cluster);
    level3::mounts::leave_holder(&cluster);
    // Garbage that is still on the disks. It comes last, because it is removed within seconds.
    let passing = ["upload", "--replicas", "2", "--chunk-size", "1MiB", "-", "/passing"];
    cluster.gabion().args(passing).run_with(&sample::bytes(1, 2 * MIB)).ok();
    cluster.gabion().args(["rm", "--now", "/passing"]).run().ok();

    // What a crash leaves has to be read, too.
    mount.end(Signal::KILL);
    cluster.stop("m1");
    let grant = ["admin", "key", "grant", LAST_GRANT, "/docs", "--read", "--apply"];
    cluster.operator().args(grant).run().ok();
    for name in ["m2", "m3", "c3"] {
        cluster.kill(name);
    }
    for name in ["c1", "c2", "c4"] {
        cluster.stop(name);
    }
    let servers = ["m1", "m2", "m3", "c1", "c2", "c3", "c4", "backups"];
    let keys = ["root", "client", "operator", "c1", "c2", "c3", "c4"];
    pack(&cluster, &servers, &keys, &to.join("data.tar.gz"));
    let text = serde_json::to_string_pretty(&kept).unwrap();
    std::fs::write(to.join("contents.json"), text + "\n").unwrap();
}

/// Writes a cluster whose master was restored from a backup, with the next root key. One file is left to be salvaged.
fn write_open_restore(plan: Plan, to: &Path) {
    let mut cluster = plan.masters(1).start();
    let upload = |seed: u64, path: &str| {
        let upload = cluster.gabion().args(["upload", "--chunk-size", "1MiB", "-", path]);
        upload.run_with(&sample::bytes(seed, MIB + 5)).ok();
    };
    upload(1, "/in-backup");
    back_up(&cluster);
    upload(2, "/after-backup");
    cluster.kill_all();

    let dir = cluster.path().to_owned();
    let master = Tool::new(&cluster.program("gabion-master"));
    std::fs::copy(dir.join("client.key"), dir.join("retired.key")).unwrap();
    std::fs::rename(dir.join("root.key"), dir.join("previous.key")).unwrap();
    let next = ["keys", "next", "--root", "previous.key", "--out", "root.key"];
    master.args(next).directory(&dir).run().ok();
    cluster.reissue_keys();
    for name in cluster.chunkservers() {
        cluster.reissue("chunkserver", &name, &format!("{name}.key"));
    }
    std::fs::remove_dir_all(dir.join("m1")).unwrap();
    let master = Tool::new(&cluster.program("gabion-master"));
    let restore = ["restore", "--config", "m1.toml", "--from", "backups", "--apply"];
    master.args(restore).directory(&dir).run().ok();
    cluster.start_all();
    cluster.wait_ready();
    let compared = ["admin", "restore", "status", "--until-compared"];
    cluster.operator().args(compared).run().ok();
    cluster.kill_all();
    let keys = ["root", "client", "operator", "retired", "c1", "c2", "c3"];
    pack(&cluster, &["m1", "c1", "c2", "c3"], &keys, &to.join("restored.tar.gz"));
}

fn back_up(cluster: &Cluster) {
    let create = cluster.operator().args(["admin", "backup", "create"]);
    create.arg(cluster.path().join("backups")).run().ok();
}

fn pack(cluster: &Cluster, directories: &[&str], keys: &[&str], archive: &Path) {
    let directories = directories.iter().map(|&name| name.to_owned());
    let names: Vec<_> = directories
        .chain(keys.iter().map(|name| format!("{name}.key")))
        .collect();
    released::pack(cluster.path(), &names, archive);
}

fn remove_server(cluster: &mut Cluster) {
    let server = |line: &[&str]| cluster.operator().args(["admin", "server"]).args(line).run();
    server(&["drain", LEAVES, "--apply"]).ok();
    until("the server is empty, and can be removed", DEADLINE, || {
        (server(&["remove", LEAVES, "--apply"]).code() == 0).then_some(())
    });
    until("the server is forgotten", DEADLINE, || {
        let listed = server(&["list", "-o", "json"]).ok().json();
        let servers = listed["servers"].as_array().unwrap();
        servers.iter().all(|server| server["name"] != LEAVES).then_some(())
    });
    cluster.kill(LEAVES);
}
