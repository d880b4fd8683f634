use std::collections::BTreeMap;
use std::os::unix::fs::PermissionsExt as _;

use clap::Parser;

use super::*;
use crate::config::Config;

#[derive(Parser)]
struct Line {
    #[command(subcommand)]
    command: ClusterCommand,
}

/// Runs `line`, whose words are separated by spaces, on the directory `dir`.
fn cluster(dir: &Path, line: &str) -> Result<String, WireError> {
    let option = if line.starts_with("new") { "--out" } else { "--dir" };
    let words = ["cluster"].into_iter().chain(line.split(' '));
    run(&Line::parse_from(words.chain([option, dir.to_str().unwrap()])).command)
}

/// Returns the content of every file below `dir`.
fn files(dir: &Path) -> BTreeMap<PathBuf, String> {
    let mut all = BTreeMap::new();
    for path in dir.read_dir().unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            all.extend(files(&path));
        } else {
            all.insert(path.clone(), std::fs::read_to_string(path).unwrap());
        }
    }
    all
}

fn chunkserver(dir: &Path, host: &str) -> toml::Table {
    let path = dir.join("machines").join(host).join("chunkserver.toml");
    std::fs::read_to_string(path).unwrap().parse().unwrap()
}

#[test]
fn every_spelling_of_a_machine_gives_working_settings() {
    let dir = tempfile::tempdir().unwrap();
    let line = "new --masters \u{feff}A.Example.NET.,10.0.0.2\r\n[FD00:0::3], \
                --chunkservers a.example.net=r\"1,fd00::3=r2 --disks /disk1//gabion/ --base-port 9000";
    let said = cluster(dir.path(), line).unwrap();
    assert!(said.contains("    a.example.net  m1, c1\n"), "{said}");
    for (host, listen, advertise) in [
        ("a.example.net", "0.0.0.0:9101", "a.example.net:9001"),
        ("10.0.0.2", "0.0.0.0:9101", "10.0.0.2:9001"),
        ("fd00::3", "[::]:9101", "[fd00::3]:9001"),
    ] {
        let file = dir.path().join("machines").join(host).join("master.toml");
        let config = Config::load(Some(&file), &[]).unwrap();
        assert_eq!(
            (config.raft_listen.as_str(), config.client_address()),
            (listen, advertise)
        );
        assert_eq!((config.members.len(), config.cluster.replicas), (3, 2));
    }
    let first = chunkserver(dir.path(), "a.example.net");
    assert_eq!(first["rack"].as_str(), Some("r\"1"));
    assert_eq!(first["dirs"][0].as_str(), Some("/disk1/gabion"));

    cluster(dir.path(), "add --chunkservers d.example.net=r3 --ipv6").unwrap();
    let added = chunkserver(dir.path(), "d.example.net");
    assert_eq!(
        ["name", "listen", "advertise"].map(|key| added[key].as_str().unwrap()),
        ["c3", "[::]:9201", "d.example.net:9201"]
    );
    assert_eq!(added["masters"], first["masters"]);
}

#[test]
fn keys_are_private_and_only_masters_get_the_root_key() {
    let dir = tempfile::tempdir().unwrap();
    cluster(dir.path(), "new --masters a --chunkservers a,b").unwrap();
    let (files, mode) = (files(dir.path()), |path: &Path| {
        path.metadata().unwrap().permissions().mode()
    });
    assert_eq!(mode(dir.path()) & 0o077, 0);
    let secrets = files.iter().filter(|(_, text)| text.contains("\nkey = "));
    assert_eq!(
        secrets.map(|(path, _)| mode(path) & 0o777).collect::<Vec<_>>(),
        [0o600; 5]
    );
    let root = &files[&dir.path().join("root.key")];
    let holders = files.iter().filter(|(_, text)| *text == root);
    let holders: Vec<_> = holders
        .map(|(path, _)| path.strip_prefix(dir.path()).unwrap())
        .collect();
    assert_eq!(holders, ["machines/a/root.key", "root.key"].map(Path::new));
}

#[test]
fn a_refused_command_changes_no_file() {
    let dir = tempfile::tempdir().unwrap();
    cluster(dir.path(), "new --masters a --chunkservers a=r1,b=r2").unwrap();
    let before = files(dir.path());
    for (line, code) in [
        ("new --masters x --chunkservers x", ErrorCode::Exists),
        ("add --chunkservers new=r1,B=r2", ErrorCode::Exists),
        ("add --chunkservers new", ErrorCode::InvalidArgument),
        ("add --chunkservers localhost=r1", ErrorCode::InvalidArgument),
    ] {
        assert_eq!(cluster(dir.path(), line).unwrap_err().code, code, "{line}");
        assert_eq!(files(dir.path()), before, "{line}");
    }
}

#[test]
fn mistakes_are_named_before_anything_is_written() {
    let dir = tempfile::tempdir().unwrap();
    let out = dir.path().join("cluster");
    for (options, cause) in [
        ("--masters a,A", "lists a twice"),
        ("--masters ,", "--masters is empty"),
        ("--masters a:7001", "includes a port"),
        ("--masters [::1]:7001", "includes a port"),
        ("--masters 0.0.0.0", "not the address of a single machine"),
        ("--masters 10.0.0.256", "neither a host name"),
        ("--masters ../a", "neither a host name"),
        ("--masters a;b", "neither a host name"),
        ("--masters a,-b", "neither a host name"),
        ("--masters localhost", "loopback"),
        ("--masters a --chunkservers d=r1", "have a rack"),
        ("--masters a --replicas 2", "needs 2 chunkservers"),
        ("--masters a --disks data", "is a relative path"),
        ("--masters a --disks /d,/d/", "overlaps with /d"),
        ("--masters a --disks /", "overlaps with /var/lib/gabion-master"),
        ("--masters a --disks /home/ann/data", "is under /home"),
        ("--masters a --disks /a\"b", "double quote"),
    ] {
        let error = cluster(&out, &format!("new --chunkservers c {options}")).unwrap_err();
        assert!(
            error.message.contains(cause) && error.help.is_some(),
            "{options}: {error}"
        );
        assert!(!out.exists(), "{options}");
    }
}

#[test]
fn an_added_chunkserver_inherits_ipv6_and_an_interrupted_addition_is_explained() {
    let dir = tempfile::tempdir().unwrap();
    cluster(dir.path(), "new --masters a --chunkservers a,b --ipv6").unwrap();
    cluster(dir.path(), "add --chunkservers c").unwrap();
    assert_eq!(chunkserver(dir.path(), "c")["listen"].as_str(), Some("[::]:7201"));

    std::fs::remove_file(dir.path().join("machines/c/chunkserver.toml")).unwrap();
    let error = cluster(dir.path(), "add --chunkservers c").unwrap_err();
    assert!(error.help.unwrap().contains("delete that key"));
    std::fs::remove_file(dir.path().join("machines/c/chunkserver.key")).unwrap();
    cluster(dir.path(), "add --chunkservers c").unwrap();
}

#[test]
fn a_list_or_a_pattern_never_becomes_one_disk_or_one_rack() {
    let dir = tempfile::tempdir().unwrap();
    let new = |name: &str, words: &[&str]| {
        let out = dir.path().join(name);
        let start = ["cluster", "new", "--masters", "a", "--out", out.to_str().unwrap()];
        run(&Line::parse_from(start.iter().chain(words)).command).map(|_| chunkserver(&out, "a"))
    };
    for disks in [
        "/a /b",
        "/a\u{a0}/b",
        "/a;/b",
        "/a; /b",
        "/a:/b",
        "/a|/b",
        "/disk{1...4}",
        "/disk{1..4}/g",
        "/disk{1,2}",
        "/disk[1-4]",
        "/disk*",
        "/disk$n",
        "/a # ssd",
    ] {
        let error = new("refused", &["--chunkservers", "a", "--disks", disks]).unwrap_err();
        assert!(error.message.starts_with("--disks lists"), "{disks}: {error}");
    }
    for machines in ["a=r1 b=r2", "a=r1;b=r2", "a b", "node{1...4}", "a=r1 # old"] {
        new("refused", &["--chunkservers", machines]).unwrap_err();
    }
    // A shell has expanded these, and a space can be part of a name.
    let settings = new(
        "words",
        &["--chunkservers", "a=row 1", "b=row 2", "--disks", "/d1", "/my disk/g"],
    )
    .unwrap();
    assert_eq!(settings["dirs"], toml::Value::from(vec!["/d1", "/my disk/g"]));
    assert_eq!(settings["rack"].as_str(), Some("row 1"));
}

#[test]
fn the_name_of_a_chunkserver_is_never_used_again() {
    let dir = tempfile::tempdir().unwrap();
    let name = |host| chunkserver(dir.path(), host)["name"].as_str().unwrap().to_owned();
    cluster(dir.path(), "new --masters a --chunkservers a,b").unwrap();
    let before = files(dir.path());
    let refused = cluster(dir.path(), "add --chunkservers a").unwrap_err();
    assert!(refused.help.unwrap().contains("--replace"));
    let said = cluster(dir.path(), "add --chunkservers a --replace").unwrap();
    assert!(said.contains("stop c1 there"), "{said}");
    assert_eq!(name("a"), "c3");
    let after = files(dir.path());
    assert!(before.values().all(|text| after.values().any(|kept| kept == text)));
    assert!(after.contains_key(&dir.path().join("machines/a/master.toml")));

    cluster(dir.path(), "add --chunkservers d").unwrap();
    std::fs::remove_dir_all(dir.path().join("machines/d")).unwrap();
    cluster(dir.path(), "add --chunkservers d").unwrap();
    assert_eq!(name("d"), "c5");

    // The directories of earlier releases have no record of the names.
    std::fs::remove_dir_all(dir.path().join("chunkservers")).unwrap();
    cluster(dir.path(), "add --chunkservers d --replace").unwrap();
    assert_eq!(name("d"), "c6");
}
