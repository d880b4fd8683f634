//! The ways to mount and to unmount.

use gabion_tests::mount::Mount;
use gabion_tests::skip::skip;
use gabion_tests::{Cluster, clock};

#[test]
fn the_commands_return_when_it_is_done_or_say_why_not() {
    needs!();
    let cluster = Cluster::borrowed();
    let mount = Mount::prepare(&cluster);
    mount.run(
        r#"cd $L; gabion mkdir '/a, b'; echo x | gabion upload - '/a, b/f'; touch file
        fails /none gabion mount /none $M; fails 'is a file' gabion mount '/a, b/f' $M
        fails none gabion mount none; fails 'a directory' gabion mount file; fails 'at least' gabion mount --memory 1MiB $M
        fails 'not mounted' gabion umount $M; gabion mount --help | grep -e --allow-other
        masters=$GABION_MASTERS; unset GABION_MASTERS
        gabion --masters $masters --wait 1m mount --read-only --uid 7 '/a, b' ../mounted
        [ $(cat $M/f)$(stat -c %u $M/f) = x7 ]; fails Read-only touch $M/g; fails already gabion mount $M
        exec 3< $M/f; fails 'in use' gabion umount $M; gabion umount --lazy $M/; [ $(cat <&3) = x ]; exec 3<&-
        gabion mount $M --masters $masters --log log; gabion umount $M
        soon '[ -z "$(find /proc/[0-9]*/fd/2 -lname $L/log 2> /dev/null)" ]'"#,
    );
    assert!(!mount.is_mounted());
}

#[test]
fn the_helper_takes_the_arguments_of_mount() {
    needs!("findmnt");
    // The option `masters` has its own syntax for several addresses.
    let cluster = Cluster::plan().start();
    Mount::prepare(&cluster).run(
        "cd $L; ln -s $(command -v gabion-mount) mount.gabion; gabion mkdir /d
        options=rw,_netdev,noexec,allow_other,masters=${GABION_MASTERS//,/+},key_file=$GABION_KEY_FILE
        status=0; ./mount.gabion gabion:/none $M -o $options || status=$?; [ $status = 32 ]
        env -i ./mount.gabion gabion:/d $M -o $options,log=$L/log
        findmnt -t fuse.gabion -O noexec,nosuid,allow_other -S gabion:/d -M $M
        ln -s mount.gabion mount.fuse.gabion; remount() { ./mount.fuse.gabion gabion:/d $M -o remount,user_id=0,$1; }
        exec 3> $M/f; fails busy remount ro; exec 3>&-
        remount ro; fails Read-only touch $M/f; fails sync remount rw,sync
        remount rw; findmnt -O rw,nosuid,nodev,allow_other -M $M; fails 'not mounted' ./mount.gabion / $L -o remount
        echo x > $M/f; umount $M; [ $(gabion cat /d/f) = x ]",
    );
}

#[test]
fn a_mount_in_the_background_has_a_private_log() {
    needs!();
    let cluster = Cluster::borrowed();
    Mount::prepare(&cluster).run(
        r#"cd $L; said=$(XDG_STATE_HOME=$L/state gabion mount $M 2>&1); log=$(echo $L/state/gabion-mount/*-mounted.log)
        [[ $said == *"the log is $log" ]]; [ $(stat -c %a $log) = 600 ]
        flock $M/f true; grep 'registered as a holder' $log; gabion umount $M"#,
    );
}

#[test]
fn health_names_a_mount_with_a_wrong_clock() {
    needs!();
    if let Some(why) = clock::missing() {
        return skip("health_names_a_mount_with_a_wrong_clock", &why);
    }
    let cluster = Cluster::plan().masters(1).start();
    let variables = clock::wrong_by("+40d").into_iter();
    let ahead = variables.fold(cluster.gabion(), |tool, (name, value)| tool.env(name, value));
    let _mount = Mount::start_with(&cluster, ahead, &[]);
    let finding = cluster.await_finding("CLOCK_WRONG", 8);
    assert!(finding.to_string().contains("40 days ahead"), "{finding}");
}
