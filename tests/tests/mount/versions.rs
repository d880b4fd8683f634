//! A mount and the command line keep versions and obey locks, as a gateway does.

use gabion_tests::Cluster;
use gabion_tests::mount::Mount;

/// `id PATH N` prints the id of the Nth newest version. `history PATH` prints each version's content, or `-` for a delete marker.
/// `$V` is the versioned directory.
const FUNCTIONS: &str = r#"
    V=/v
    id() { gabion versions list "$1" | awk -v n="$2" 'NR == n + 1 { print $1 }'; }
    history() {
        gabion versions list "$1" | awk 'NR > 1 { print $1, $2, $NF }' | while read -r id state path; do
            case $state in
                marker) echo -; continue ;;
                old) path=$V/.versions${path#$V}$(printf '\1%016x' $((~0x${id/null/0}))) ;;
            esac
            readlink "$M$path" || cat "$M$path"
        done | xargs
    }"#;

#[test]
fn programs_in_a_mount_leave_versions() {
    needs!();
    let cluster = Cluster::borrowed();
    for (directory, options) in [("plain", &[][..]), ("queued", &["--write-back"])] {
        let script = r#"
            mkdir -p $D/v; cd $D/v; V=/$D/v
            echo 0 > f
            gabion versions enable $V
            echo 1 > f; echo 2 > f; echo 3 >> f; sed -i s/2/4/ f; rm f
            [[ $(history $V/f) == "- 4 3 2 3 2 1 0" && $(history $V) == *" 0 - 4 3" && -z $(ls -A) ]]
            fails 'not empty' rmdir "$M$V"

            old=(.versions/f*)
            [[ $(cat "${old[-1]}") == 0 ]]
            fails Read-only rm -f "${old[-1]}"
            fails Read-only truncate -s 0 "${old[-1]}"
            fails Read-only mv .versions other

            exec 3> open; echo kept >&3; sync open; rm open; echo more >&3; exec 3>&-
            [[ $(history $V/open) == "- kept" ]]

            mkdir d; echo x | gabion upload - $V/d/x; mv d e
            [[ $(history $V/d) == "- x" && $(history $V/e) == x ]]
            ln e/x link; echo y >> link
            [[ $(history $V/e) == "x y x x" && $(history $V/link) == "x y x" ]]
            echo 1 > s; gabion versions suspend $V; echo 2 > s; echo 3 > s
            [[ $(history $V/s) == "3 1" && $(id $V/s 1) == null ]]
            gabion versions rm --all $V; cd ..; rm -r v"#;
        Mount::start(&cluster, options).run(&format!("{FUNCTIONS}\nD={directory}{script}"));
    }
}

#[test]
fn whatever_was_closed_is_kept_until_it_expires() {
    needs!();
    let cluster = Cluster::plan().masters(1).start();
    for (directory, options) in [("plain", &[][..]), ("queued", &["--write-back"])] {
        let script = r#"
            mkdir -p $D/v; cd $D; V=/$D/v; gabion versions enable $V; echo 4 > source
            echo 1 | dd of=v/f conv=fsync status=none; printf 2 1<> v/f; echo 3 >> v/f; cp source v/f
            echo 5 | gabion append - $V/f; gabion truncate 2 $V/f; printf 6 1<> v/f
            [[ $(history $V/f) == "6 4 4 5 4 2 3 2 1" ]]

            for line in a b c d; do /bin/echo $line; done > v/log
            [[ $(history $V/log) == "a b c d a" ]]
            : > v/e; until [[ $(gabion versions list $V/e) != *draft* ]]; do sleep 0.1; done; echo 1 > v/e; mv v/e .
            [[ $(gabion versions list $V/e | wc -l) == 4 && $(history $V/e) == "- 1" ]]
            ln -s one v/link; rm v/link; ln -s two v/link
            [[ $(history $V/link) == "two - one" ]]

            gabion versions expire $V --after 1s
            [[ $(gabion versions status $V) == *'expire after'*1s* ]]
            until [[ $(gabion versions list $V | wc -l) == 4 ]]; do sleep 0.2; done
            [[ $(history $V) == "6 two a b c d" ]]
            gabion versions rm --all $V; rm -r v"#;
        Mount::start(&cluster, options).run(&format!("{FUNCTIONS}\nD={directory}{script}"));
    }
}

#[test]
fn a_write_whose_old_version_does_not_fit_fails_before_close() {
    needs!();
    let cluster = Cluster::borrowed();
    let mount = Mount::start(&cluster, &[]);
    mount.run("mkdir v; printf 123456 > v/f; gabion versions enable /v");
    cluster
        .operator()
        .args(["quota", "set", "/v", "--bytes", "10"])
        .run()
        .ok();
    let mut program = mount.program();
    program.fails("write(open('v/f', O_WRONLY | O_APPEND), b'7')", "EDQUOT");
    program.fails("write(open('v/f', O_WRONLY), b'7')", "EDQUOT");
    mount.run("[[ $(gabion cat /v/f) == 123456 ]]; gabion versions rm --all /v");
}

#[test]
fn a_large_directory_is_renamed_with_its_open_files_even_after_an_interruption() {
    needs!();
    let cluster = Cluster::plan().masters(1).start();
    for (directory, options) in [("plain", &[][..]), ("queued", &["--write-back"])] {
        let script = r#"
            mkdir -p $D/v $D/out/run/flat; gabion versions enable /$D/v; cd $D/out/run
            (cd flat; touch {0..1000}); exec 3> log; echo started >&3
            touch $'z\1'; fails 'too long' mv -T $M/$D/out/run $M/$D/v/job; rm $'z\1'
            fails 'mv -T' gabion mv /$D/out/run /$D/v/job
            mv -T $M/$D/out/run $M/$D/v/job; echo moved >&3; echo here > cwd; cd $M/$D
            [[ -z $(ls out) && $(ls v/job/flat | wc -l) == 1001 ]]
            mv v/job/flat v/flat; [[ $(ls v/flat | wc -l) == 1001 && $(ls v/job | xargs) == 'cwd log' ]]
            gabion mv /$D/v/flat /$D/out; echo done >&3; exec 3>&-
            [[ $(gabion cat /$D/v/job/log | xargs) == 'started moved done' && $(ls out/flat | wc -l) == 1001 ]]"#;
        Mount::start(&cluster, options).run(&format!("D={directory}{script}"));
    }
}

#[test]
fn copies_and_restores_say_what_happens_to_history() {
    needs!();
    let cluster = Cluster::borrowed();
    let script = r#"
        mkdir v; gabion versions enable /v; echo 1 > v/f; echo 2 > v/f; chmod 600 v/f
        [[ $(gabion cp -r /v /copy 2>&1) == *'not versioned'* && $(ls -A copy) == f ]]
        gabion versions suspend /v; echo 3 > v/f
        said=$(gabion versions restore /v/f $(id /v/f 3) 2>&1)
        [[ $said == *'moved to the trash'* && $said == *--old-permissions* && $(stat -c %a v/f) == 600 ]]
        gabion trash restore /v/f --to /kept; [[ $(cat v/f kept | xargs) == '1 3' ]]
        gabion versions rm --all /v"#;
    Mount::start(&cluster, &[]).run(&format!("{FUNCTIONS}{script}"));
}

#[test]
fn a_writer_whose_file_was_replaced_cannot_change_the_old_version() {
    needs!();
    let cluster = Cluster::borrowed();
    let mount = Mount::start(&cluster, &[]);
    mount.run("mkdir v; gabion versions enable /v; echo old > v/f");
    let mut program = mount.program();
    program.run("f = open('v/f', O_RDWR); g = open('v/f', O_WRONLY | O_APPEND)");
    mount.run("echo new | gabion upload --force - /v/f");
    program.run("assert pread(f, 3, 0) == b'old'");
    program.fails("write(f, b'lost'); fsync(f)", "ESTALE");
    program.fails("write(g, b'lost'); fsync(g)", "ESTALE");
    mount.run(&format!(
        "{FUNCTIONS}\n[[ $(history /v) == 'new old' ]]; gabion versions rm --all /v"
    ));
}

#[test]
fn the_command_line_restores_versions_and_destroys_no_locked_one() {
    needs!();
    let cluster = Cluster::plan().masters(1).start();
    let script = r#"
        mkdir -p v tree/d; echo 1 > tree/d/f; ln -s d/f tree/link; gabion xattr set /tree/d/f user.a b
        fails 'not in a versioned' gabion versions rm --all /tree
        gabion versions enable /v --object-lock --mode compliance --days 1
        [[ $(gabion versions status /v) == *'1 day in compliance mode' ]]
        fails CONFLICT gabion versions suspend /v
        gabion cp -r /tree /v/t
        F=/v/t/d/f
        gabion snapshot create /v@s
        echo 2 > v/t/link; gabion versions restore $F
        [[ $(history $F) == "1 2 1" && $(gabion xattr get $F user.a) == b ]]

        echo 3 | gabion upload --force - $F; echo 4 | gabion upload --parents - /v/new/g
        said=$(gabion snapshot restore --delete /v@s 2>&1); [[ $said != *'to the trash'* ]]; gabion snapshot rm /v@s
        [[ $(ls v) == t && $(history /v) == "- 4 1 3 1 2 1 d/f" ]]
        echo 5 > $L/only; gabion sync --delete $L gabion:/v
        fails 'old versions' gabion rm -r --now /v; gabion rm /v/only
        [[ $(history /v) == "- 4 - 5 - 1 3 1 2 1 - d/f" ]]
        fails 'compliance mode' gabion versions rm --all --bypass-governance /v
        fails RETAINED gabion versions retain $F $(id $F 2) --clear --bypass-governance
        [[ $(history /v) == "- 4 - 5 - 1 3 1 2 1" ]]

        printf 'ab\nc\n' > v/tmp; mv v/tmp v/i; printf x 1<> v/i; printf y 1<> v/i; mv v/i i
        [[ $(history /v/i) == "- yb c xb c ab c" && $(history /v/tmp) == "- ab c" ]]

        gabion versions enable /v --object-lock; echo 6 > v/h
        gabion versions retain /v/h --mode governance --until $(date -d '+9 days' +%F); gabion versions hold /v/h
        echo 7 >> v/h; held=$(id /v/h 2)
        gabion versions restore /v/h $held --to /copy; [[ $(cat copy) == 6 ]]
        fails 'does not exist' gabion versions restore /v/h $held --to /copy
        fails 'legal hold' gabion versions rm /v/h $held --bypass-governance
        gabion versions hold --lift /v/h $held
        fails 'governance mode' gabion versions rm /v/h $held
        gabion versions rm --old /v/h --bypass-governance
        [[ $(history /v/h) == "6 7" ]]
        fails 'compliance mode' gabion versions rm --all /v
        [[ $(gabion versions list /v -o jsonl) != */v/h* && $(history /v/only) == "- 5" ]]"#;
    Mount::start(&cluster, &[]).run(&format!("{FUNCTIONS}{script}"));
}
