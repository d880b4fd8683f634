//! The procedure of `docs/operate/root-key.md` works as written.

use std::path::{Path, PathBuf};

use gabion_tests::cluster::Access;
use gabion_tests::command::Tool;
use gabion_tests::{Cluster, MIB, content};

use super::{NEW, assert_content, master_tool, set_key_files, upload};
use crate::security::{DENIED, User, operate, start, trail};

/// Returns the commands of each numbered step.
fn steps() -> Vec<Vec<String>> {
    let text = std::fs::read_to_string("../docs/operate/root-key.md").unwrap();
    let mut steps = Vec::<Vec<String>>::new();
    for line in text.replace("\\\n", "").lines() {
        if line.starts_with(&format!("{}. ", steps.len() + 1)) {
            steps.push(Vec::new());
        } else if line.starts_with("       ") {
            steps.last_mut().unwrap().push(line.trim().to_owned());
        }
    }
    steps
}

/// Returns the directory that stands for `/etc/gabion` on the machine of `server`.
fn etc(cluster: &Cluster, server: &str) -> PathBuf {
    cluster.scratch(&format!("etc-{server}"))
}

/// Arranges the files as the set-up leaves them, with one machine for each server.
fn arrange(cluster: &Cluster) {
    let copy = |from: &str, to: PathBuf| {
        std::fs::create_dir_all(to.parent().unwrap()).unwrap();
        std::fs::copy(cluster.path().join(from), to).unwrap();
    };
    cluster.issue("operator", "admin", "admin.key");
    copy("admin.key", cluster.scratch("cluster/operator/admin.key"));
    copy("admin.key", cluster.scratch(".config/gabion/admin.key"));
    copy(NEW, cluster.scratch("cluster/root.key"));
    for server in [cluster.masters(), cluster.chunkservers()].concat() {
        let (from, key) = match server.starts_with('m') {
            true => (NEW.to_owned(), NEW),
            false => (format!("{server}.key"), "chunkserver.key"),
        };
        copy(&from, cluster.scratch(&format!("cluster/machines/{server}/{key}")));
        copy(&from, etc(cluster, &server).join(key));
        set_key_files(cluster, &server, [etc(cluster, &server).join(key)]);
    }
}

/// Runs the commands of a step for `server` in `directory`, and returns what the last one printed.
fn follow(cluster: &mut Cluster, step: &[String], server: &str, directory: &str) -> String {
    let operator = Access {
        key_file: cluster.scratch(".config/gabion/admin.key"),
        ..cluster.access()
    };
    let programs = cluster.program("gabion").with_file_name("");
    let path = format!("{}:{}", programs.display(), std::env::var("PATH").unwrap());
    let mut printed = String::new();
    for command in step {
        let restart = command.split_once("systemctl restart ");
        let command = restart.map_or(command.as_str(), |(before, _)| before.trim_end_matches(" && "));
        let command = command
            .replace("node1.example.net", server)
            .replace("--id c1", &format!("--id {server}"))
            .replace("-o gabion -g gabion ", "")
            .replace("/etc/gabion/master.toml", cluster.node(server).config.to_str().unwrap())
            .replace("/etc/gabion", etc(cluster, server).to_str().unwrap());
        let shell = operator.tool(Path::new("/bin/bash")).args(["-euc", &command]);
        let shell = shell.env("PATH", &path).env("HOME", cluster.scratch(""));
        let outcome = shell.directory(&cluster.scratch(directory)).run().ok();
        assert!(!outcome.stderr.contains("has no record of its retirement"), "{outcome}");
        printed = outcome.text();
        if restart.is_some() {
            cluster.stop(server);
            cluster.start(server);
            cluster.wait_ready();
        }
    }
    printed
}

#[test]
fn the_root_key_is_replaced_twice_and_names_keep_their_rights() {
    let mut cluster = start(Cluster::plan());
    arrange(&cluster);
    let bytes = content::bytes(1, 2 * MIB);
    upload(&cluster, "/file", &bytes);
    operate(&cluster, "mkdir /a");
    operate(&cluster, "admin key grant ann /a --write --apply");
    operate(&cluster, "admin key revoke bob --role client --apply");
    let [mut ann, _] = ["ann", "bob"].map(|name| User::new(&cluster, "client", name));
    let (masters, chunkservers, steps) = (cluster.masters(), cluster.chunkservers(), steps());
    let numbers = |cluster: &Cluster| Vec::from_iter(chunkservers.iter().map(|name| cluster.number_of(name)));
    let numbers_before = numbers(&cluster);

    for root in [2, 3] {
        let mut printed = Vec::new();
        for (number, step) in (1..).zip(&steps) {
            let servers = match number {
                // An operator may have to repeat this step.
                2 => &[&masters[..], &masters[..1]].concat()[..],
                8 => &masters[..],
                4 | 5 => &chunkservers[..],
                _ => &masters[..1],
            };
            for server in servers {
                let directory = match number {
                    2 => "cluster".to_owned(),
                    5 => format!("cluster/machines/{server}"),
                    _ => String::new(),
                };
                printed.push((number, follow(&mut cluster, step, server, &directory)));
            }
            if number == 6 {
                ann.may(&cluster, &format!("touch /a/{root}"));
                std::fs::copy(cluster.scratch("cluster/root.key"), cluster.path().join(NEW)).unwrap();
                cluster.reissue_keys();
            }
        }
        let (_, midway) = printed.iter().find(|(number, _)| *number == 3).unwrap();
        assert!(midway.contains("c1, c2, c3") && !midway.contains("Problem"), "{midway}");
        let (_, check) = printed.last().unwrap();
        let expected = format!("Only keys from root key {root} are accepted");
        assert!(check.starts_with(&expected), "{check}");

        ann.tool(&cluster, "list /a").run().fails(DENIED, &["retired"]);
        for name in ["ann", "bob"] {
            std::fs::remove_file(cluster.path().join(format!("{name}.key"))).unwrap();
        }
        let bob = User::new(&cluster, "client", "bob");
        bob.tool(&cluster, "list /").run().fails(DENIED, &["revoked"]);
        ann = User::new(&cluster, "client", "ann");
        ann.may_not(&cluster, "cat /file");
        ann.may(&cluster, &format!("rm /a/{root}"));
        assert_content(&cluster, "/file", &bytes);
    }
    assert_eq!(trail(&cluster, "--key ann").len(), 2);
    assert_eq!(numbers(&cluster), numbers_before);
    let events = serde_json::to_string(&cluster.events()).unwrap();
    assert!(
        events.contains("root key 2 was retired") && !events.contains('@'),
        "{events}"
    );
    cluster.assert_clean();
}

#[test]
fn a_chunkserver_that_is_added_later_gets_a_key_from_the_new_root_key() {
    let cluster = Cluster::plan().masters(1).chunkservers(1).prepare();
    for line in [
        "cluster new --out site --masters a.example.net --chunkservers a.example.net",
        "keys next --root site/root.key --out next.key",
    ] {
        master_tool(&cluster, line).run().ok();
    }
    std::fs::rename(cluster.path().join("next.key"), cluster.path().join("site/root.key")).unwrap();
    let add = "cluster add --dir site --chunkservers b.example.net";
    master_tool(&cluster, add).run().ok();
    let machine = cluster.path().join("site/machines/b.example.net");
    let key = machine.join("chunkserver.key");
    assert!(std::fs::read_to_string(&key).unwrap().contains("\"c2@2\""));
    std::fs::create_dir(machine.join("disk")).unwrap();
    let check = Tool::new(&cluster.program("gabion-chunkserver"))
        .args(["--check-config", "--config", "chunkserver.toml"])
        .args(["--set", &format!("key_file={}", key.display())])
        .args(["--set", &format!("dirs=[{:?}]", machine.join("disk"))]);
    check.directory(&machine).run().ok();
}
