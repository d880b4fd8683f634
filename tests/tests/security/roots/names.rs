//! Names keep their rights and their numbers when the root key is replaced with `keys next`, `keys issue` and `root retire`.

use gabion_tests::command::Tool;
use gabion_tests::{Cluster, MIB, content, scaled};

use super::{assert_content, master_tool, prepare_retirement, try_to_retire, upload};
use crate::security::{DENIED, User, operate, trail};

#[test]
fn the_root_key_is_replaced_twice_and_names_keep_their_rights() {
    let mut cluster = Cluster::plan().masters(scaled(1, 3)).start();
    let bytes = content::bytes(1, 2 * MIB);
    upload(&cluster, "/file", &bytes);
    operate(&cluster, "mkdir /a");
    operate(&cluster, "admin key grant ann /a --write --apply");
    operate(&cluster, "admin key revoke bob --role client --apply");
    let [mut ann, _] = ["ann", "bob"].map(|name| User::new(&cluster, "client", name));
    let chunkservers = cluster.chunkservers();
    let numbers = |cluster: &Cluster| Vec::from_iter(chunkservers.iter().map(|name| cluster.number_of(name)));
    let numbers_before = numbers(&cluster);

    for root in [2, 3] {
        prepare_retirement(&mut cluster);
        ann.may(&cluster, &format!("touch /a/{root}"));
        try_to_retire(&cluster).ok();
        let check = operate(&cluster, "admin root status").text();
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
