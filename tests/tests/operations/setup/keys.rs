//! Keys are replaced on machines that `gabion-master cluster` has set up.

use gabion_tests::{DEADLINE, until};

use super::Site;

const ROTATE: &str = "gabion admin root rotate --dir cluster --wait 100s";

impl Site {
    /// Sets up a cluster with these options of `cluster new`, and waits for its two chunkservers.
    fn with(options: &str) -> Self {
        let mut site = Self::new();
        site.run(&format!(
            "gabion-master cluster new --out cluster --disks /disk1/gabion {options}"
        ));
        site.run("cluster/deploy.sh; mkdir -p ~/.config/gabion; cp -p cluster/operator/* ~/.config/gabion");
        site.await_chunkservers(2);
        site
    }

    /// Runs `line`, starts or restarts the units that it has asked for, and returns what it has printed.
    #[track_caller]
    fn run(&mut self, line: &str) -> String {
        let printed = self.shell(line).ok().text();
        self.servers.retain(|unit, _| {
            let restart = unit.parent().unwrap().with_file_name("restart");
            std::fs::remove_file(restart.join(unit.file_name().unwrap())).is_err() && unit.exists()
        });
        self.start_enabled_units();
        printed
    }

    /// Returns the files on all machines and in the cluster's directory that contain the key in `file`.
    fn copies_of(&mut self, file: &str) -> String {
        self.run(&format!(
            "grep -rlF \"$(grep '^key' {file})\" cluster machines/*/etc | sort || true"
        ))
    }
}

#[test]
fn a_rotation_of_the_root_key_can_be_interrupted_and_repeated() {
    let mut site = Site::with(
        "--masters node1.example.net,node2.example.net,node3.example.net --chunkservers node1.example.net,node4.example.net",
    );
    site.run("gabion-master keys issue --root cluster/root.key --role client --id ann --out ann.key");
    site.run("gabion admin key grant ann / --write --apply");
    site.run("echo kept | gabion --key-file ann.key upload - /file; cp -p cluster/root.key old.key");
    let places = site.copies_of("old.key");
    assert_eq!(places.lines().count(), 7, "{places}");
    assert!(site.run(ROTATE).starts_with("no rotation is in progress"));

    // The command is killed while it writes the new key, and the first script before it restarts the master.
    let started = site.shell(&format!("{ROTATE} --start")).ok();
    assert!(started.stderr.contains("created root key 2"), "{started}");
    site.run("mv cluster/root.key cluster/key.tmp");
    site.run(&format!("eval \"$({ROTATE} | tail -n 1)\"; rm machines/*/restart/*"));
    // Neither a wrong host nor a step that comes too early does any harm.
    site.run("echo master node4.example.net > cluster/added-machines");
    let wrong_host = site.shell("cluster/rotate.sh master node4.example.net");
    wrong_host.fails(4, &["does not set key_file"]);
    site.shell("cluster/rotate.sh finish node1.example.net")
        .fails(4, &["still be in use"]);

    let mut steps = Vec::new();
    loop {
        let step = site.shell(&format!("{ROTATE} -o json")).ok().json();
        let name = step["server"]
            .as_str()
            .or_else(|| step["action"].as_str())
            .unwrap()
            .to_owned();
        assert!(!steps.contains(&name), "{step} again, after {steps:?}");
        match step["command"].as_str() {
            _ if name == "done" => break,
            Some(command) => site.run(command),
            None => site.run("gabion --key-file cluster/keys/client-ann.key ls /"),
        };
        steps.push(name);
    }
    // Which master leads, and which chunkserver has registered first, differs from run to run.
    steps[..3].sort();
    steps[3..5].sort();
    let expected = "m1 m2 m3 c1 c2 replace_own_key replace_keys retire clean_up";
    assert_eq!(steps.join(" "), expected);

    assert_eq!(site.copies_of("old.key"), "");
    assert_eq!(site.copies_of("cluster/root.key"), places);
    site.shell("gabion --key-file ann.key cat /file").fails(6, &["retired"]);
    assert_eq!(
        site.run("gabion --key-file cluster/keys/client-ann.key cat /file"),
        "kept\n"
    );
    // This fails if any file on a machine differs from the one in the directory.
    site.run("cluster/deploy.sh; gabion --key-file cluster/operator/admin.key admin root status");
}

#[test]
fn new_keys_reach_only_known_machines_and_no_neighbour_of_a_master() {
    let mut site = Site::with("--masters node1.example.net --chunkservers node1.example.net,node2.example.net");
    // The servers now look like ones that someone else has added with the old root key.
    site.run("rm -r cluster/machines/*");
    site.shell(&format!("{ROTATE} --start"))
        .fails(4, &["m1 gets no new key", "added-machines"]);
    site.run("echo master: node1.example.net > cluster/added-machines");
    site.shell(ROTATE).fails(4, &["line 1 of added-machines", "master: "]);
    let typed =
        r"printf '# mine\r\n\r\n Master\tnode1.example.net. # moved \r\n' | iconv -t UTF-16 > cluster/added-machines";
    site.run(typed);
    let install = site.run(&format!("{ROTATE} | tail -n 1"));

    site.run(r"printf 'chunkserver node1.example.net\n# master node1.example.net' > cluster/added-machines");
    site.shell(&install).fails(4, &["knows no master"]);
    assert_eq!(site.copies_of("cluster/root.key"), "cluster/root.key\n");

    site.run(typed);
    site.run(&install);
    assert_eq!(
        site.run("cat machines/node1.example.net/calls"),
        "restart gabion-chunkserver\nchown previous-root.key root.key\nrestart gabion-master\n"
    );
    site.shell(ROTATE).fails(4, &["knows no chunkserver"]);
    site.run("test ! -e cluster/keys");
}

#[test]
fn a_machine_whose_key_was_revoked_is_added_again() {
    let mut site = Site::with("--masters node1.example.net --chunkservers node1.example.net,node2.example.net");
    site.run("echo kept | gabion upload - /file");
    site.run("gabion admin key revoke c2 --role chunkserver --apply");
    let add = "gabion-master cluster add --dir cluster --chunkservers node2.example.net --disks /disk1/gabion";
    site.shell(add).fails(4, &["--replace"]);
    let added = site.shell(&format!("{add} --replace")).ok();
    assert!((added.text() + &added.stderr).contains("stop c2 there"), "{added}");
    let deploy = "cluster/deploy.sh node2.example.net";
    site.shell(deploy).fails(1, &["exists with other content"]);

    site.run("rm machines/node2.example.net/enabled/*");
    site.run("rm -r machines/node2.example.net/{disk1/gabion,etc/gabion/chunkserver.*}");
    site.run(deploy);
    until("the machine has a replica again, under a new name", DEADLINE, || {
        site.run("gabion chunks /file").contains("c3").then_some(())
    });
    // The revoked key stays out, and the file can be read from the new chunkserver alone.
    assert!(site.run("gabion admin key list").contains("revoked"));
    site.run("rm machines/node1.example.net/enabled/gabion-chunkserver");
    assert_eq!(site.run("gabion cat /file"), "kept\n");
}
