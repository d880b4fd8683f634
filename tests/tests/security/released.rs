//! The programs of fba1805 keep their full rights until an operator confines their key, and they still work afterwards.

use gabion_tests::Cluster;
use gabion_tests::mount::is_possible;
use gabion_tests::released::FBA1805;
use gabion_tests::s3::Gateway;

use super::{DENIED, User, grants, mount, operate, trail, two_teams};

#[test]
fn released_programs_work_unconfined_and_confined() {
    let Some(programs) = FBA1805.programs() else { return };
    let mut cluster = Cluster::plan().plain().masters(1).start();
    let (ann, bob) = two_teams(&cluster);
    operate(&cluster, "admin key revoke bob --role client --apply");
    let old = User::new(&cluster, "client", "old");

    cluster.use_programs(Some(&programs));
    assert_eq!(old.may(&cluster, "cat /teams/b/secret"), "text");
    old.may(&cluster, "rm /teams/b/secret");
    old.may(&cluster, "trash restore /teams/b/secret");
    bob.tool(&cluster, "list /teams/b").run().fails(DENIED, &["revoked"]);
    grants::everyday_work(&cluster, &ann);
    if is_possible(&[]) {
        mount::everyday_work(&mount::mount(&cluster, &ann, &[]));
        mount::mount(&cluster, &old, &[]).run("echo more >> teams/b/secret; mkdir new");
    }

    cluster.use_programs(None);
    let expected = [
        "old trash /teams/b/secret",
        "old restore /teams/b/secret /teams/b/secret",
    ];
    assert_eq!(trail(&cluster, "--key old"), expected);
    operate(&cluster, "mkdir /s3");
    operate(&cluster, "admin key grant tester /s3 --write --apply");
    cluster.use_programs(Some(&programs));
    let gateway = Gateway::start(&cluster, &[]);
    gateway.create_bucket("bucket");
    assert_eq!(cluster.stat("/s3/bucket").map(|entry| entry.is_directory()), Some(true));
}

#[test]
fn new_programs_have_full_rights_on_released_masters() {
    let Some(programs) = FBA1805.programs() else { return };
    let mut cluster = Cluster::plan().masters(1).programs(&programs).start();
    cluster.use_programs(None);
    let ann = User::new(&cluster, "client", "ann");
    assert_eq!(ann.may(&cluster, "whoami"), "key     ann\nrole    client\nmanage  /\n");
    ann.may(&cluster, "trash list");
    for line in ["admin key list", "admin key default none --apply", "admin audit"] {
        let refused = cluster.operator().args(line.split(' ')).run();
        refused.fails(1, &["WRONG_VERSION", "upgrade finish"]);
    }
    if is_possible(&[]) {
        mount::mount(&cluster, &ann, &[]).run("echo a > f; echo b >> f; mv f g; [[ $(cat g) == $'a\\nb' ]]; rm g");
    }
}
