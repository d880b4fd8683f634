//! The kernel's NFS and SMB clients use an exported mount. These tests load modules and change the kernel's settings, so they only
//! run under `tests/kernel/run`.

use gabion_tests::mount::Mount;
use gabion_tests::{Cluster, scaled, seconds, skip, until};

use super::{has_servers, on_machine, queries, small_cluster, test_name};

/// Returns whether this is the test kernel, with the servers. If not, it says that the test is skipped.
fn is_in_guest() -> bool {
    let is_in_guest = std::env::var_os("GABION_TEST_MODULES").is_some();
    if !is_in_guest {
        skip::skip(&test_name(), "runs only in `ops/test kernel`");
    }
    is_in_guest && has_servers()
}

/// Runs `script` on a machine that has the export at `/mnt/3`, `/mnt/4.2` and `/mnt/smb`. The script calls `pause` to wait for `step`.
fn with_clients(cluster: &mut Cluster, script: &str, mut step: impl FnMut(&mut Cluster)) {
    let (mount, other) = (
        Mount::start(cluster, &["--allow-other"]),
        Mount::start(cluster, &["--allow-other"]),
    );
    let prologue = "pause() { touch $L/paused; soon '[ ! -e $L/paused ]'; }
        chmod 755 $OTHER/..; chmod 777 . $L; start_nfs; start_samba; mount_smb; cd /; trap 'umount -l /mnt/*; rpc.nfsd 0' EXIT";
    let shell = on_machine(&mount, "", &format!("{prologue}\n{script}"));
    let (mut running, paused) = (
        shell.env("OTHER", other.path()).start(),
        mount.path().with_file_name("local/paused"),
    );
    while until("the script pauses or ends", seconds(3000), || {
        paused
            .exists()
            .then_some(true)
            .or_else(|| (!running.is_running()).then_some(false))
    }) {
        step(cluster);
        std::fs::remove_file(&paused).unwrap();
    }
    running.wait().ok();
}

#[test]
fn clients_see_changes_acls_and_each_others_locks() {
    if !is_in_guest() {
        return;
    }
    let script = r#"
        echo old > $OTHER/f; chmod 666 $OTHER/f
        for client in /mnt/{3,4.2,smb}; do
            cat $client/f $client/f; echo "changed for $client" > $OTHER/f; soon "grep -q $client $client/f"
        done

        as ann sh -c 'umask 077; echo secret > /mnt/3/private; setfacl -m u:bob:r /mnt/3/private'
        for client in /mnt/{3,4.2}; do as bob cat $client/private; fails denied as eve cat $client/private; done

        lock='import fcntl, os, sys; file = open(sys.argv[1], "r+"); fcntl.lockf(file, fcntl.LOCK_EX | fcntl.LOCK_NB, 10)
sys.exit(len(sys.argv) > 2 and os.spawnvp(os.P_WAIT, sys.argv[2], sys.argv[2:]))'
        for holder in $OTHER /mnt/{4.2,smb}; do for rival in $OTHER /mnt/{4.2,smb}; do
            soon "python3 -c '$lock' $holder/f"
            fails 'Errno 1' python3 -c "$lock" $holder/f python3 -c "$lock" $rival/f
        done; done
        fails 'No locks available' python3 -c "$lock" /mnt/3/f
    "#;
    with_clients(&mut small_cluster(), script, |_| {});
}

#[test]
fn a_listing_costs_few_queries() {
    if !is_in_guest() {
        return;
    }
    let (mut cluster, mut counts) = (small_cluster(), Vec::new());
    let create = "for d in 3 4.2; do mkdir $d; (cd $d; seq 10000 | xargs touch); done; sync .";
    Mount::start(&cluster, &["--write-back"]).run(create);
    let script = "pause; for d in 3 4.2; do [ $(ls -l /mnt/$d/$d | grep -c ^-) = 10000 ]; pause; done";
    with_clients(&mut cluster, script, |cluster| counts.push(queries(cluster)));
    let asked = Vec::from_iter(counts.windows(2).map(|pair| pair[1] - pair[0]));
    eprintln!("listing 10,000 files over NFS 3 and 4.2 took {asked:?} queries");
    assert!(asked.len() == 2 && asked.iter().all(|asked| *asked <= 50.0));
}

#[test]
fn programs_do_not_notice_that_the_leader_is_killed() {
    if !is_in_guest() {
        return;
    }
    let script = format!(
        r#"
        mkdir $L/source; (cd $L/source; for d in {{1..10}}; do mkdir $d; for f in {{1..{}}}; do seq $f$d > $d/$f; done; done)
        chown -R ann $L/source; export HOME=$L; cp $(command -v fsx) $L
        as ann sh -ec "cd $L/source; git init -q; git add .; git -c user.name=ann -c user.email=ann@example.org commit -qm all"
        # during COMMAND…: runs it as ann, and has the leader killed once the path $first has changed.
        during() {{ local before; before=$(ls $first 2>&1 || true); as ann "$@" & soon '[ "$(ls $first 2>&1)" != "$before" ]'; pause; wait $!; }}
        for client in /mnt/{{3,4.2,smb}}; do
            first=/srv/files/clone/.git; during git clone -q --no-local $L/source $client/clone; diff -r -x .git $L/source $OTHER/clone
            first=/srv/files/fsx; during $L/fsx -P $L -N 1000 -S 1 $client/fsx; as ann rm $client/fsx
            first=/srv/files/clone; during rm -rf $client/clone; [ -z "$(ls -A $OTHER)" ]
        done"#,
        scaled(20, 100)
    );
    let mut kills = 0;
    with_clients(&mut Cluster::plan().start(), &script, |cluster| {
        let leader = cluster.wait_leader();
        cluster.kill(&leader);
        cluster.wait_leader_other_than(&leader);
        cluster.start(&leader);
        kills += 1;
    });
    assert_eq!(kills, 9);
}
