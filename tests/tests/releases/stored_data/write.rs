//! Writes what a release leaves to all later ones: the directories of a small cluster, packed, and a list of all it holds, as
//! the release's own programs wrote and tell it.
//!
//! ```text
//! cargo run --release -p gabion-tests --example write-released -- NAME [PROGRAMS]
//! ```
//!
//! NAME becomes a directory beside this file, which you commit. Then add tests for it to `released` and `upgrade`.
//! PROGRAMS is the directory of the release's programs, by default those of this build. You must be able to mount.

#![allow(clippy::unwrap_used, reason = "it ends where something fails, and says where")]

use std::path::Path;

use gabion_tests::mount::Mount;
use gabion_tests::sample::{self, level2};
use gabion_tests::{Cluster, DEADLINE, MIB, catalogue, released, until};
use rustix::process::Signal;

/// Is removed before the end, as an operator does it.
const LEAVES: &str = "c4";
/// What is removed leaves the disks soon, and a removed server the masters' rows.
const SHORT: &str = "[timing]\ntoken = \"10s\"\nupload_lease = \"10s\"\n";

fn main() {
    let mut arguments = std::env::args().skip(1);
    let name = arguments.next().expect("the release's name is an argument");
    let programs = arguments.next();
    let _host = released::hold_host();
    let mut plan = Cluster::plan()
        .chunkservers(4)
        .master_tables(SHORT)
        .host(released::HOST);
    if let Some(programs) = &programs {
        plan = plan.programs(Path::new(programs));
    }
    let mut cluster = plan.start();
    sample::fill(&cluster);
    level2::fill(&cluster);
    level2::fill_through_mount(&cluster);
    remove_server(&mut cluster);
    sample::settle(&cluster);
    // What operators have said.
    for line in ["server maintenance c3 --for 7d --apply", "balance stop --apply"] {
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
    let kept = catalogue::all(&cluster);
    cluster.assert_clean();
    // Garbage that is still on the disks. It comes last, because it is removed within seconds.
    let passing = ["upload", "--replicas", "2", "--chunk-size", "1MiB", "-", "/passing"];
    cluster.gabion().args(passing).run_with(&sample::bytes(1, 2 * MIB)).ok();
    cluster.gabion().args(["rm", "--now", "/passing"]).run().ok();

    // What a crash leaves has to be read, too.
    mount.end(Signal::KILL);
    for name in ["m3", "c3"] {
        cluster.kill(name);
    }
    for name in ["c1", "c2", "m1", "m2"] {
        cluster.stop(name);
    }
    let servers = ["m1", "m2", "m3", "c1", "c2", "c3"].map(str::to_owned);
    let keys = ["root", "client", "operator", "c1", "c2", "c3"].map(|name| format!("{name}.key"));
    let to = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests/releases/stored_data")
        .join(name);
    std::fs::create_dir_all(&to).unwrap();
    released::pack(cluster.path(), &[servers, keys].concat(), &to.join("data.tar.gz"));
    let text = serde_json::to_string_pretty(&kept).unwrap();
    std::fs::write(to.join("contents.json"), text + "\n").unwrap();
    eprintln!("{} holds the data and what is in it", to.display());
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
