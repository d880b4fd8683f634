//! What people run.

use gabion_tests::mount::Mount;
use gabion_tests::{Cluster, MIB, scaled};

/// Runs `script`, then `check` in another mount, whose kernel has nothing cached.
fn run(script: &str, check: &str) {
    let cluster = Cluster::borrowed();
    for script in [script, check] {
        Mount::start(&cluster, &[]).run(script);
    }
}

/// As [`run`], and both scripts find the same tree at `$L/tree`.
fn run_with_tree(script: &str, check: &str) {
    let tree = format!(
        r#"mkdir -p $L/tree/empty; pushd $L/tree; set +x
        for d in $(seq {0}); do
            mkdir "d $d"; lines=$(seq $d 9999); for f in $(seq {0}); do echo "${{lines::f * 400}}" > "d $d/ü$f"; done
        done
        set -x; seq 300000 > large; : > nothing; ln -s 'd 1/ü1' link; chmod 444 large; chmod 2750 empty
        chown -h 1234:5678 nothing link; find . -exec touch -hd '2020-02-02 02:02:02' {{}} +; popd"#,
        scaled(3, 100)
    );
    run(&format!("{tree}\n{script}"), &format!("{tree}\n{check}"));
}

#[test]
fn git_clones_commits_and_packs() {
    needs!("git");
    run_with_tree(
        "git() { command git -c user.name=test -c user.email=test@example.invalid -c gc.auto=0 \"$@\"; }
        (cd $L/tree; git init -q; git add .; git commit -qm one)
        git clone -q $L/tree clone; cd clone
        git mv 'd 1' moved; echo more >> large; git commit -qam two; git gc -q; git checkout -q HEAD~",
        "cd clone; git fsck --full; git status --porcelain | cmp - /dev/null; diff -r -x .git -x empty . $L/tree",
    );
}

#[test]
fn tar_and_rsync_keep_everything_and_find_deletes_it() {
    needs!("tar", "rsync");
    run_with_tree(
        "tar cC $L tree | tar x; rsync -a $L/tree/ synced; cp -a $L/tree copied
        rsync -ai $L/tree/ synced | diff - /dev/null",
        "tar cC $L tree | tar d
        for copy in tree synced copied; do rsync -aic --delete $L/tree/ $copy | diff - /dev/null; done
        find . -mindepth 1 -delete; gabion ls -1 / | diff - /dev/null
        fails --parents gabion trash restore /copied/large; gabion trash restore -p /copied/large
        gabion trash restore -r /tree; diff -r tree $L/tree
        fails /none gabion trash restore -r /none",
    );
}

#[test]
fn editors_and_a_compiler() {
    needs!("vim", "cc", "make");
    run(
        r#"echo 'int f(void) { return 1; }' > f.c; echo 'int f(void); int main(void) { return f(); }' > main.c
        echo 'main: main.o f.o' > Makefile; make; fails '' ./main
        sed -i s/1/2/ f.c; vim -es -u NONE -i NONE -c 'set writebackup swapfile' -c %s/2/0/ -c wq f.c; make; ./main"#,
        "make -q; ./main; [ $(ls -A | wc -l) = 6 ]",
    );
}

#[test]
fn sqlite_with_a_journal_and_with_wal() {
    needs!("sqlite3");
    run(
        r#"for mode in delete wal; do
            sqlite3 $mode.db "pragma journal_mode = $mode; create table t(n, b); create index i on t(n)"
            add() { for _ in 1 2 3; do
                sqlite3 -cmd '.timeout 100000' $mode.db 'insert into t select value, randomblob(200) from generate_series(1, 200)'
            done; }
            add & add; wait $!
            sqlite3 $mode.db 'pragma cache_size = 5; begin; delete from t where n; rollback; delete from t where n > 100; vacuum'
        done"#,
        r#"for mode in delete wal; do
            [ "$(sqlite3 $mode.db 'pragma integrity_check; select count(*) from t')" = $'ok\n600' ]
        done"#,
    );
}

#[test]
fn holes_stay_holes() {
    needs!();
    run(
        "echo a > $L/sparse; truncate -s 1T $L/sparse; echo b >> $L/sparse; cp --sparse=always $L/sparse sparse",
        "cp --sparse=always sparse $L/back; [ $(stat -c %s $L/back) = $((2 ** 40 + 2)) ]
        [ $(head -c 1 $L/back)$(tail -c 2 $L/back) = ab ]",
    );
}

#[test]
fn a_large_directory_is_listed_whole_while_it_changes() {
    needs!();
    let cluster = Cluster::borrowed();
    let (mount, count) = (Mount::start(&cluster, &[]), scaled(1100, 100_000));
    mount.run(&format!(
        "mkdir $L/d; seq -f $L/d/%06.0f {count} | xargs touch; gabion upload -r $L/d /
        ls -l d | awk 'NR > 1 {{ print $NF }}' | cmp - <(ls $L/d)"
    ));
    let seen = "len([n % 50 or unlink(entry) for n, entry in enumerate(scandir('d'))])";
    assert_eq!(mount.program().run(seen), count.to_string());
}

#[test]
fn memory_grows_neither_with_bytes_nor_with_files() {
    needs!();
    let cluster = Cluster::borrowed();
    let mount = Mount::start(&cluster, &["--memory", "32MiB"]);
    let before = mount.peak_memory();
    let mut program = mount.program();
    program.run("files = [open(str(n), O_CREAT | O_WRONLY) for n in range(40)]");
    program.run("for file in 3 * files: write(file, bytes(1 << 20))");
    program.run("for file in files: close(file)");
    if gabion_tests::long() {
        mount.run(
            "mkdir $L/d; seq -f $L/d/%.0f 10000 | xargs touch; gabion upload -r $L/d /
            for n in $(seq 99); do gabion cp -r /d /d$n; done; [ $(find d* -type f -size 0 | wc -l) = 1000000 ]",
        );
    }
    let grown = (mount.peak_memory() - before) / MIB;
    assert!(grown < 80, "it has grown by {grown} MiB");
}
