//! A tree comes back with its owners and permissions, from a snapshot, the trash or versions.

use gabion_tests::Cluster;
use gabion_tests::mount::Mount;

/// `fill PATH` creates a private tree, and `state PATH` describes one. `now` prints a time that is later than all earlier changes.
const FUNCTIONS: &str = r#"
    umask 022
    fill() {
        gabion mkdir -p $1/docs/old $1/docs/empty/too
        for file in top docs/a docs/b docs/old/c; do echo $file | gabion upload - $1/$file; done
        chmod 700 $M$1; chmod 750 $M$1/docs; chmod 600 $M$1/docs/a; chown -R 54321:54322 $M$1
    }
    state() { (cd $M$1; find . -printf '%p %y %m %U:%G\n' -type f -exec cat {} \; | sort); }
    now() { tick; date -u +%FT%T.%3NZ; tick; }
    tick() { local ms=$(date +%s%3N); until [ $(date +%s%3N) != $ms ]; do :; done; }
    quiet() { [ -z "$(gabion -q "$@" 2>&1 || echo failed)" ]; }
"#;

#[test]
fn a_tree_comes_back_as_it_was() {
    needs!();
    let cluster = Cluster::borrowed();
    let mount = Mount::start(&cluster, &[]);
    for script in [
        // A snapshot of a parent
        r#"fill /s/h; was=$(state /s/h); gabion snapshot create /s@one; rm -r s/h
        quiet snapshot restore /s/h/docs@one; quiet snapshot restore /s/h@one; [ "$(state /s/h)" = "$was" ]
        quiet snapshot restore /s/h@one --to /copy; [ "$(state /copy)" = "$was" ]
        chmod 777 s/h; quiet snapshot restore /s/h@one; [ "$(state /s/h)" = "$was" ]
        fails 'no snapshot named two' gabion snapshot restore /s/h@two; gabion snapshot rm /s@one"#,
        // The trash
        r#"fill /t; gabion rm /t/docs/b; was=$(state /t); at=$(now); rm -r t
        gabion mkdir /t; echo later | gabion upload - /t/top; rm -r t
        quiet trash restore -r /t --at $at; [ "$(state /t)" = "$was" ]
        gabion trash empty -f /t/top; gabion rm -r /t; fails 'directory /t,' gabion trash empty -f /t/docs/a
        quiet trash restore -p /t/docs/a; quiet trash restore -r /t/docs/old --at $at; quiet trash restore /t/top --to /t
        quiet trash restore /t/docs/empty; [ "$(state /t)" = "$was" ]"#,
        // The trash, into a directory that exists again
        r#"fill /m; was=$(state /m); gabion rm -r /m; gabion mkdir -p /m/docs; echo new | gabion upload - /m/docs/a
        fails 'use -r' gabion trash restore /m; fails 'still in the trash' gabion trash restore -r /m
        [ $(cat m/docs/a) = new ]; gabion rm --now /m/docs/a
        quiet trash restore -r /m; [ "$(state /m)" = "$was" ]"#,
        r#"fill /n; gabion rm /n/top; echo newer | gabion upload - /n/top; gabion rm -r /n; gabion mkdir /n
        quiet trash restore -r /n; [ $(cat n/top) = newer ]"#,
        // The report counts the entries of a tree that comes back in one step.
        r#"fill /e; gabion rm -r /e/docs; gabion trash restore -r /e 2>&1 | grep ': 7 entries recovered'"#,
        // Only what the last operation has removed
        r#"fill /o; ln o/top o/docs/link; rm o/docs/b; was=$(state /o); rm -r o
        quiet trash restore -r /o; [ "$(state /o)" = "$was" ]; [ o/top -ef o/docs/link ]
        quiet trash restore -r --all /o; [ -e o/docs/b ]"#,
        // A directory that has opened since, and a file that was closed before it was deleted
        r#"fill /q; gabion snapshot create /q@s; chmod 600 q/docs/b; gabion rm --now /q/docs/b; rm q/top; chmod 755 q
        gabion trash restore /q/top; chmod 700 q; gabion snapshot restore /q/docs@s
        [ "$(stat -c %a q/top q/docs/b | xargs)" = '600 600' ]; gabion snapshot rm /q@s"#,
        // Files that have moved into a private directory
        r#"fill /r; mkdir -m 700 r/private; gabion snapshot create /r@s; mv r/docs/b r/docs/old r/private; chmod 755 r
        gabion snapshot restore /r/docs@s; [ "$(stat -c %a r/docs/{b,old} | xargs)" = '600 700' ]; gabion snapshot rm /r@s"#,
        // A directory that was renamed after the removal, and a newer attribute
        r#"fill /x/a; rm x/a/top; mv x/a x/b; quiet trash restore -r /x/b; [ $(cat x/b/top) = top ]
        gabion snapshot create /x@s; gabion xattr set /x/b/top user.note newer; quiet snapshot restore /x@s
        fails /x/b/top gabion xattr get /x/b/top user.note; gabion snapshot rm /x@s
        quiet trash restore /x/b/top; [ $(gabion xattr get /x/b/top user.note) = newer ]"#,
        // The times of emptied directories, a program that another file has replaced, and a rename in a versioned directory
        r#"fill /y; touch -d 2020-01-01 y y/docs; was=$(stat -c %y y y/docs); rm -r y; quiet trash restore -r /y
        [ "$(stat -c %y y y/docs)" = "$was" ]
        chmod 755 y/top; cp -p y/docs/b y/new; mv y/new y/top; quiet trash restore /y/top; [ $(stat -c %a y/top) = 755 ]
        gabion versions enable /y; was=$(state /y); at=$(now); mv y/docs y/moved
        gabion versions restore /y --at $at --delete; [ "$(state /y)" = "$was" ]; gabion versions rm --all /y"#,
        // Empty directories that were renamed before and after the time, and a new one that has taken a name
        r#"gabion mkdir -p /z/top/{a/sub,b,early}; gabion versions enable /z/top; mv z/top/early z/top/c
        was=$(state /z/top); at=$(now); cd z/top; mv a/sub a/other; mv a d; mv b d/b; mv c e; mv e c; mv c f; mkdir a
        cd $M; mv z/top z/renamed; gabion versions restore /z/renamed --at $at --delete; [ "$(state /z/renamed)" = "$was" ]
        gabion versions rm --all /z/renamed"#,
        // A replaced file changes places with the present one.
        r#"echo old > p; echo new | gabion upload -f - /p; quiet trash restore /p; [ $(cat p) = old ]
        quiet trash restore /p; [ $(cat p) = new ]"#,
        // A file that was truncated and then renamed
        r#"echo old > first; echo new > first; mv first second; quiet trash restore /second
        [ $(cat second) = old ]; [ ! -e first ]"#,
        // Files that were saved again, were then closed, and have left their paths
        r#"mkdir c; cd c; for file in moved removed truncated; do echo old > $file; done; at=$(now)
        sed -i s/old/new/ moved removed; echo new > truncated; chmod 600 moved removed truncated
        mv moved other; rm removed; gabion rm --now /c/truncated
        gabion trash restore -r /c --at $at; gabion trash restore /c/moved; gabion trash restore /c/truncated
        [ "$(cat moved removed truncated | xargs)" = 'old old old' ]
        [ "$(stat -c %a moved removed truncated | xargs)" = '600 600 600' ]"#,
        // Hard links of a file that was rewritten in place, and a later name that is no hard link
        r#"count=0; for change in 'echo bad > a; rm a b' 'rm b; echo bad > a' 'echo bad > a; rm b' 'rm a; echo bad > b; rm b'; do
            top=linked$((++count)); mkdir $M/$top; cd $M/$top; echo data > a; ln a b; at=$(now); eval "$change"
            gabion trash restore -r --force /$top --at $at; [ "$(cat a b | xargs)" = 'data data' ]; [ a -ef b ]
        done
        mkdir $M/unlinked; cd $M/unlinked; echo first > a; at=$(now); echo second > a; mv a b; rm b
        gabion trash restore -r --force /unlinked --at $at; [ "$(cat a b | xargs)" = 'first second' ]"#,
        // A replacement without an owner, and a private file without one
        r#"echo old > k; chown 54321 k; echo new | gabion upload - /l; gabion mv -f /l /k
        fails 'to none' gabion trash restore /k; gabion trash restore --keep-owner /k
        [ $(cat k) = old ]; [ $(stat -c %u k) != 54321 ]
        chmod 600 k; echo new > l; chown 54321 l; mv l k; fails 'from none' gabion trash restore /k"#,
        // The first owner of a private directory gets none of its past.
        r#"gabion mkdir /given; echo old | gabion upload - /given/f; gabion chmod 700 /given; gabion snapshot create /given@s
        gabion rm /given/f; chown 54321 given; fails 'from none' gabion snapshot restore /given@s"#,
        // A replacement without an owner takes nothing from root.
        r#"echo old > of-root; echo new | gabion upload - /unowned; gabion mv -f /unowned /of-root
        gabion trash restore /of-root; [ $(cat of-root) = old ]"#,
        // A removal in a versioned directory
        r#"gabion mkdir /w; gabion versions enable /w; fill /w/h; rm w/h/docs/b; mv w/h/top w/h/renamed
        was=$(state /w/h); rm -r w/h
        quiet trash restore -r /w/h; [ "$(state /w/h)" = "$was" ]
        fails 'old versions' gabion rm -r /w; [ "$(state /w/h)" = "$was" ]; gabion versions rm --all /w"#,
        // Suspended versioning
        r#"gabion mkdir /u; gabion versions enable /u; fill /u/h; gabion versions suspend /u
        for file in top null; do echo suspended | gabion upload -f - /u/h/$file; done
        gabion ln -s top /u/h/link; was=$(state /u/h); at=$(now)
        echo bad > u/h/docs/a; echo new > u/h/new; gabion rm /u/h/top /u/h/null /u/h/link /u/h/docs/b
        for run in 1 2; do gabion versions restore /u/h --at $at --delete; [ "$(state /u/h)" = "$was" ]; done
        gabion versions rm --all /u"#,
        // A special file from a suspension, at a path that has old versions
        r#"count=0; for change in 'mv d/r q' 'ln d/r q' 'mv d q' 'rm d/r'; do
            top=resumed$((++count)); mkdir -p $M/$top/d; cd $M/$top; gabion versions enable /$top; echo 1 > d/r; rm d/r
            gabion versions suspend /$top; mkfifo d/r; gabion versions enable /$top; at=$(now); $change
            gabion versions restore /$top --at $at --delete; [ -p d/r ]; [ ! -e q ]; gabion versions rm --all /$top
        done"#,
        // Versions
        r#"gabion mkdir /v; gabion versions enable /v; fill /v/h; was=$(state /v/h); at=$(now)
        echo bad > v/h/top; rm -r v/h/docs; echo bad > v/h/docs; echo new > v/h/new
        [ "$(gabion versions restore /v/h --at $at --delete -n | grep -v ^make | xargs)" = \
            'remove /docs copy /docs/a copy /docs/b copy /docs/old/c remove /new copy /top' ]
        quiet versions restore /v/h --at $at; [ -e v/h/new ]
        quiet versions restore /v/h --at $at --delete; [ "$(state /v/h)" = "$was" ]
        [ -z "$(gabion versions restore /v/h --at $at --delete -n)" ]
        quiet versions restore /v/h --at $at --to /then; [ "$(state /then)" = "$was" ]
        gabion rm -r /v/h; quiet versions restore /v/h/docs/old/c; quiet versions restore /v/h/top --at $at
        quiet versions restore /v --at $at; [ "$(state /v/h)" = "$was" ]
        fails 'nothing was there' gabion versions restore /v/h/new --at $at
        gabion versions rm --all /v"#,
    ] {
        mount.run(&format!("{FUNCTIONS}{script}"));
    }
}

#[test]
fn entries_without_versions_come_back_under_their_old_paths() {
    needs!();
    let cluster = Cluster::plan().masters(1).start();
    let mount = Mount::start(&cluster, &[]);
    let run = |script: &str| mount.run(&format!("{FUNCTIONS}{script}"));
    run("gabion mkdir /v; gabion versions enable /v");
    let changes = [
        "mv a b; rm -r b",
        "mv a b; gabion rm -r /v/$top/b",
        "mv a b; touch b b/sub b/pipe",
        "touch a/sub a/pipe; touch -h a/link; mkdir new; mkfifo new/pipe; touch -d 2020-01-01 new/pipe new",
        "mv a 0; for n in {0..8}; do mv $n $((n + 1)); done",
        "mv a/pipe pipe; mv a/sub/deep a/other; mv a/sub b; mkdir b/new; gabion rm -r /v/$top/b",
        "mv a b; mkdir a a/sub; rmdir b/sub/deep; mv b/pipe a/pipe",
        "mv a b; mv c a; mv b c",
        "cd ..; mv $top moved-$top",
        "mv a b; mv c a; mv b c; rmdir c/sub/deep",
        "rmdir c/other; rm a/pipe; mv a/sub c; rmdir c/sub/deep",
        "mv a/sub ../out-$top; mv a/pipe $M/out-$top",
        "mv c $M/out-$top; mv $M/out-$top/other $M/out-$top/renamed",
        "mkdir $M/out-$top; mv a/sub c $M/out-$top; rm -r $M/out-$top/c; gabion rm -r /out-$top",
    ];
    for (top, change) in changes.into_iter().enumerate() {
        run(&format!(
            r#"top={top}; mkdir -p v/$top/a/sub/deep v/$top/c/other; cd v/$top; mkfifo a/pipe; ln -s sub a/link
            was=$(state /v/$top); at=$(now); {change}; cd $M
            gabion versions restore /v/$top --at $at --to /copy-$top; [ "$(state /copy-$top)" = "$was" ]
            gabion versions restore /v/$top --at $at --delete; [ "$(state /v/$top)" = "$was" ]
            [ -z "$(gabion versions restore /v/$top --at $at --delete -n)" ]
            mv v/$top/a/sub v/$top/a/renamed; rm -r v/$top/c/other; changed=$(state /v/$top); later=$(now)
            for run in 1 2; do
                gabion versions restore /v/$top --at $at --delete; [ "$(state /v/$top)" = "$was" ]
                gabion versions restore /v/$top --at $later --delete; [ "$(state /v/$top)" = "$changed" ]
            done"#
        ));
    }
    // A tree that has come back from the trash was absent meanwhile.
    run(
        r#"mkdir -p v/back/a/sub; gabion rm -r /v/back/a; at=$(now); gabion trash restore /v/back/a
        gabion versions restore /v/back --at $at --delete; [ ! -e v/back/a ]"#,
    );
    // A directory that was made again stays after the trash has lost the original.
    run(r#"mkdir -p v/remade/a; at=$(now); mv v/remade/a v/remade/b
        gabion versions restore /v/remade --at $at --delete; gabion trash empty -f /v/remade/b
        gabion versions restore /v/remade --at $at --delete; [ "$(ls v/remade)" = a ]"#);
    // A renamed directory comes back with its quota.
    run("gabion mkdir -p /v/limited/d; echo data | gabion upload - /v/limited/d/f");
    cluster
        .operator()
        .args(["quota", "set", "/v/limited/d", "--bytes", "1MiB"])
        .run()
        .ok();
    run(
        r#"was=$(gabion quota get /v/limited/d); at=$(now); mv v/limited/d v/limited/e
        gabion versions restore /v/limited --at $at --delete; [ ! -e v/limited/e ]
        [ "$(gabion quota get /v/limited/d)" = "$was" ]"#,
    );
    // A directory that has forgotten its path stays.
    run(
        r#"mkdir -p v/lost/a/sub; cd v/lost; mv a 0; at=$(now); for n in {0..8}; do mv $n $((n + 1)); done
        mkdir new; mv 9 new; was=$(state /v/lost)
        gabion versions restore /v/lost --at $at --delete 2>&1 | grep 'is not known'; [ "$(state /v/lost)" = "$was" ]"#,
    );
    // A special file does not take the path of a directory with files.
    run(
        r#"mkdir -p v/taken/a; cd v/taken; echo data > a/f; mkfifo pipe; ln pipe link; at=$(now)
        mv a b; mv pipe a; rm a; rm -r b
        gabion versions restore /v/taken --at $at --delete; [ $(cat a/f) = data ]"#,
    );
    // The hard links of a special file in a newer directory go.
    for (top, change) in ["true", "rm -r d2", "rm -r d"].into_iter().enumerate() {
        run(&format!(
            r#"top=/v/linked{top}; mkdir -p $M$top/d; cd $M$top; echo data > d/f; mkfifo d/pipe
            was=$(state $top); at=$(now); cp -al d d2; {change}
            for run in 1 2; do gabion versions restore $top --at $at --delete; [ "$(state $top)" = "$was" ]; done"#
        ));
    }
    // A file whose version may have expired stays.
    run(
        r#"mkdir v/expired; echo old > v/expired/f; at=$(now); echo new | gabion upload -f - /v/expired/f
        gabion versions expire /v --after 1s
        until [ $(gabion versions list /v/expired | wc -l) = 2 ]; do sleep 0.1; done
        gabion versions restore /v/expired --at $at --delete 2>&1 | grep 'may have expired'; [ $(cat v/expired/f) = new ]
        gabion versions expire /v --after 30d
        gabion versions restore /v/expired --at $at --delete 2>&1 | grep 'may have expired'; [ $(cat v/expired/f) = new ]"#,
    );
    // So does a file whose version was deleted. One that is newer than that version goes.
    run(
        r#"mkdir v/deleted; echo old > v/deleted/f; at=$(now); echo new | gabion upload -f - /v/deleted/f
        tick; echo later | gabion upload - /v/deleted/g; gabion versions rm --old /v/deleted
        gabion versions restore /v/deleted --at $at --delete 2>&1 | grep 'been deleted'
        [ $(cat v/deleted/f) = new ]; [ ! -e v/deleted/g ]"#,
    );
}

#[test]
fn special_files_and_symlinks_get_back_their_names_and_times() {
    needs!();
    let cluster = Cluster::plan().masters(1).start();
    let mount = Mount::start(&cluster, &[]);
    let changes = [
        "ln -P p q; rm q; mv p r",
        "ln -P p q",
        "mv l r",
        "rm p; make p",
        "rm l; make l",
        "rm l; make l; touch -h -r k l",
        "rm k; mv p k",
    ];
    for (kind, make) in ["mkfifo", "ln -s nowhere"].into_iter().enumerate() {
        for (number, change) in changes.into_iter().enumerate() {
            // The entries may be older than the versioning.
            for (age, (early, late)) in [("enable", "true"), ("true", "enable")].into_iter().enumerate() {
                mount.run(&format!(
                    r#"{FUNCTIONS}top=/{kind}-{number}-{age}; mkdir $M$top; cd $M$top
                    make() {{ tick; {make} $1; }}; enable() {{ gabion versions enable $top; }}
                    names() {{ for name in *; do find $name -printf '%p %y %T@ %n\n'; done; }}
                    {early}; make p; make k; ln -P k l; {late}
                    was=$(names); at=$(now); {change}; changed=$(names); later=$(now)
                    for run in 1 2; do
                        gabion versions restore $top --at $at --delete; [ "$(names)" = "$was" ]
                        [ -z "$(gabion versions restore $top --at $at --delete -n)" ]
                        gabion versions restore $top --at $later --delete; [ "$(names)" = "$changed" ]
                    done"#
                ));
            }
        }
    }
}

#[test]
fn the_trash_undoes_the_same_removals_in_a_versioned_tree() {
    needs!();
    let cluster = Cluster::plan().masters(1).start();
    let mount = Mount::start(&cluster, &[]);
    mount.run("gabion mkdir /plain /versioned; gabion versions enable /versioned");
    let scripts = [
        // The first removal of each path, and nothing from a later directory
        r#"rm -r $d; mkdir $d; echo later > $d/top; echo later > $d/extra; chown -R 54321:54322 $d; rm -r $d
        gabion trash restore -r $top --at $at; [ "$(state $top)" = "$was" ]"#,
        // A rename is no removal, so no temporary name comes back.
        r#"echo new > $d/top.lock; mv $d/top.lock $d/top; mv $d/docs/b $d/b; rm $d/docs/a
        gabion trash restore -r $top --at $at; [ -e $d/docs/a ]; [ ! -e $d/top.lock ]; [ ! -e $d/docs/b ]"#,
        r#"cp -p $d/docs/b $d/top.lock; mv $d/top.lock $d/top
        gabion trash restore -r --force $top --at $at; [ "$(state $top)" = "$was" ]"#,
        // The restore says what it has left.
        r#"rm $d/top; rm $d/docs/a; gabion trash restore -r $top 2>&1 | grep ' 1 more from other operations'
        [ -e $d/docs/a ]; [ ! -e $d/top ]"#,
        // A newer file is in the way.
        r#"rm $d/top $d/docs/a; echo newer > $d/top; chown 54321:54322 $d/top; fails $top/top gabion trash restore -r $top
        [ "$(cat $d/top $d/docs/a | xargs)" = 'newer docs/a' ]; fails $top/top gabion trash restore -r $top
        gabion trash restore -r $top --to $top-copy; [ $(cat $d-copy/top) = top ]"#,
        // A file returns to its directory, which was renamed after the removal.
        r#"rm $d/docs/a; mv $d/docs $d/new; quiet trash restore $top/new/a; mv $d/new $d/docs; [ "$(state $top)" = "$was" ]"#,
        r#"rm $d/docs/a; mv $d/docs $d/new; gabion trash restore -p $top/docs/a; [ $(cat $d/docs/a) = docs/a ]"#,
        r#"rm $d/docs/a; mv $d/docs $d/new; quiet trash restore -r $top --at $at; [ -e $d/new/a ]; [ ! -e $d/docs ]"#,
        r#"rm -r $d/docs/old; mv $d/docs $d/new; quiet trash restore -r $top; [ ! -e $d/docs ]
        mv $d/new $d/docs; [ "$(state $top)" = "$was" ]"#,
        r#"rm -r $d/docs/old; mv $d/docs $d/new; gabion trash restore -r $top/new/old
        mv $d/new $d/docs; [ "$(state $top)" = "$was" ]"#,
        r#"echo bad > $d/docs/b; mv $d/docs $d/new; gabion trash restore -r --force $top/new; [ $(cat $d/new/b) = docs/b ]"#,
        r#"echo bad > $d/docs/b; mv $d/docs $d/new; gabion trash restore -r --force $top; [ $(cat $d/new/b) = docs/b ]"#,
        r#"mv $d/docs $d/new; echo bad > $d/new/a; echo bad > $d/new/b; rm $d/new/b
        gabion trash restore -r --force $top/new --at $at; [ "$(cat $d/new/{a,b} | xargs)" = 'docs/a docs/b' ]"#,
        // A later rename of another file from that path hides no removal, and repeats none.
        r#"rm $d/top; echo other > $d/top; mv $d/top $d/other; gabion trash restore -r $top; [ $(cat $d/top) = top ]
        mv $d/top $d/moved; fails 'has nothing' gabion trash restore -r $top"#,
        // A directory comes back with what was in it, also without -r.
        r#"gabion rm -r $top/docs; gabion trash restore $top/docs; [ "$(state $top)" = "$was" ]"#,
        r#"gabion rm -r $top/docs; fails parents gabion trash restore $top/docs/old; [ ! -e $d/docs ]
        gabion trash restore -p $top/docs/old; [ $(cat $d/docs/old/c) = docs/old/c ]; [ ! -e $d/docs/a ]"#,
        r#"gabion rm -r $top/docs; first=$(gabion trash list | grep " $top/docs$" | awk '{print $1}')
        mkdir $d/docs; echo later > $d/docs/a; gabion rm -r $top/docs
        gabion trash restore -r $first; [ "$(state $top)" = "$was" ]"#,
        // A replaced file changes places with the present one.
        r#"ln $d/top $d/link; echo bad > $d/top
        for text in top bad; do gabion trash restore $top/top; [ $(gabion cat $top/link) = $text ]; done"#,
        r#"echo bad > $d/docs/b; mv $d/docs $d/new; gabion trash restore $top/new/b; [ $(gabion cat $top/new/b) = docs/b ]"#,
        r#"rm $d/top; echo newer > $d/top; chown 54321:54322 $d/top; fails force gabion trash restore $top/top
        gabion trash restore --force $top/top; [ $(gabion cat $top/top) = top ]"#,
        // No restore undoes a rename by making a copy.
        r#"echo bad > $d/top; mv $d/top $d/moved; gabion trash restore $top/top; [ $(gabion cat $top/top) = top ]"#,
        r#"mv $d/top $d/moved; echo bad > $d/moved; gabion trash restore -r --force $top --at $at
        [ $(gabion cat $top/moved) = top ]; [ ! -e $d/top ]"#,
        // A new hard link, an append and a write in place are no losses, and hide none.
        r#"echo bad > $d/top; ln $d/top $d/link; gabion trash restore $top/top; [ $(gabion cat $top/top) = top ]"#,
        r#"ln $d/top $d/link; echo more >> $d/top; printf T 1<> $d/top; fails trash gabion trash restore $top/top
        rm $d/link; gabion trash restore -r --force $top --at $at; [ $d/top -ef $d/link ]"#,
        r#"echo bad > $d/docs/b; ln $d/top $d/link; echo more >> $d/docs/a; gabion trash restore -r --force $top
        [ "$(gabion cat $top/docs/{a,b} | xargs)" = 'docs/a more docs/b' ]"#,
        r#"ln $d/top $d/link; ln -s docs $d/new; mv -T $d/new $d/top; gabion trash restore $top/top
        [ $(gabion cat $top/top) = top ]"#,
        // A file comes back as it was at the time, and not as it was removed.
        r#"echo bad > $d/top; rm $d/top; gabion trash restore -r $top --at $at; [ $(gabion cat $top/top) = top ]"#,
        // A symlink has replaced a file.
        r#"ln -s top $d/link; mv $d/link $d/docs/b; gabion trash restore -r --force $top; [ "$(state $top)" = "$was" ]"#,
        // Each run undoes one more operation, and a symlink at the former path hides nothing.
        r#"rm $d/docs/a; rm $d/docs/old/c; mv $d/docs $d/new; ln -s new $d/docs
        gabion trash restore -r $top/new; [ -e $d/new/old/c ]; [ ! -e $d/new/a ]; echo newer > $d/new/old/c
        gabion trash restore -r $top/new; [ "$(cat $d/new/a $d/new/old/c | xargs)" = 'docs/a newer' ]"#,
        // What an earlier or a later directory of the former name has lost is another file.
        r#"rm $d/docs/a; mv $d/docs $d/first; tick; mkdir $d/docs; mv $d/docs $d/second
        fails 'has nothing' gabion trash restore -r --all $top/second; fails trash gabion trash restore $top/second/a"#,
        r#"rm $d/docs/a; mv $d/docs $d/new; mkdir $d/docs; echo later > $d/docs/a; rm $d/docs/a
        quiet trash restore $top/new/a; [ $(cat $d/new/a) = docs/a ]"#,
        r#"rm $d/docs/a; mv $d/docs $d-away; quiet trash restore $top-away/a; [ $(cat $d-away/a) = docs/a ]"#,
    ];
    for root in ["plain", "versioned"] {
        for (count, script) in scripts.iter().enumerate() {
            // Only some scripts need a description of the tree.
            let was = if script.contains("$was") {
                "was=$(state $top)"
            } else {
                "true"
            };
            let start = format!("top=/{root}/{count}; d=$M$top; fill $top; {was}; at=$(now)");
            mount.run(&format!("{FUNCTIONS}{start}\n{script}"));
        }
    }
}

#[test]
fn the_last_removal_is_undone_whatever_has_happened_to_the_versioning() {
    needs!();
    let cluster = Cluster::plan().masters(1).start();
    let mount = Mount::start(&cluster, &[]);
    let changes = [
        "rm d/f; echo last > d/f; gabion versions enable $top; rm d/f",
        "gabion versions enable $top; echo last > d/f; gabion versions suspend $top; rm d/f",
        "gabion versions enable $top; rm d/f; gabion versions suspend $top; echo last > d/f; rm d/f",
        "gabion versions enable $top; echo last > d/f; rm d/f; mv d e; cd /; mv $M$top $M$top-new
        top=$top-new; cd $M$top; mv e other; directory=other",
    ];
    for (form, restore) in ["$top/$directory/f", "-r --all $top/$directory"]
        .into_iter()
        .enumerate()
    {
        for (count, change) in changes.into_iter().enumerate() {
            mount.run(&format!(
                "top=/{form}-{count}; directory=d; mkdir -p $M$top/d; cd $M$top; echo first > d/f; {change}
                gabion trash restore {restore}; [ $(gabion cat $top/$directory/f) = last ]"
            ));
        }
    }
}

#[test]
fn a_restore_that_would_nest_versioned_directories_changes_nothing() {
    needs!();
    let cluster = Cluster::plan().masters(1).start();
    Mount::start(&cluster, &[]).run(
        "gabion mkdir -p /t/o/d; gabion versions enable /t/o/d; gabion rm -r /t/o; gabion versions enable /t
        fails 'inside another' gabion trash restore /t/o; fails NOT_FOUND gabion ls /t/o
        gabion trash restore /t/o --to /o; gabion ls /o/d",
    );
}

#[test]
fn what_a_program_rewrites_in_place_belongs_to_its_operation() {
    needs!("rsync");
    let cluster = Cluster::plan().masters(1).start();
    let mount = Mount::start(&cluster, &[]);
    mount.run("gabion mkdir /source /plain /versioned; gabion versions enable /versioned; echo x > source/top");
    for root in ["plain", "versioned"] {
        mount.run(&format!(
            r#"{FUNCTIONS}top=/{root}/tree; gabion mkdir $top
            for file in top other; do echo original | gabion upload - $top/$file; done; was=$(state $top)
            rsync -r --inplace --delete $M/source/ $M$top/; [ $(cat $M$top/top) = x ]; [ ! -e $M$top/other ]
            gabion trash restore -r --force $top; [ "$(state $top)" = "$was" ]"#
        ));
    }
    mount.run(
        r#": > versioned/tree/empty; bash -c 'echo x > versioned/tree/top; echo x >> versioned/tree/empty'
        gabion trash restore -r --force /versioned/tree
        [ "$(gabion cat /versioned/tree/top)" = original ]; [ "$(gabion cat /versioned/tree/empty)" = x ]"#,
    );
}

#[test]
fn a_removed_tree_of_versions_comes_back_with_the_times_of_its_directories() {
    needs!();
    let cluster = Cluster::plan().masters(1).start();
    Mount::start(&cluster, &[]).run(&format!(
        r#"{FUNCTIONS}mkdir v; gabion versions enable /v; fill /v/d; find v/d -type d -exec touch -d 2020-01-01 {{}} +
        dates() {{ find v/d -printf '%p %T@\n' | sort; }}; was=$(dates)
        for removal in 'rm -r v/d' 'gabion rm -r /v/d'; do
            $removal; gabion trash restore -r /v/d; [ "$(dates)" = "$was" ]
        done"#
    ));
}

#[test]
fn versions_come_back_with_their_hard_links() {
    needs!();
    let cluster = Cluster::plan().masters(1).start();
    let mount = Mount::start(&cluster, &[]);
    let restores = r#"
        tree() { quiet versions restore /v/$top --at $at --delete; }
        one() { quiet versions restore /v/$top/$1; }
        is_back() { [ "$(state /v/$top)" = "$was" ]; [ a -ef d/b ]; [ $(stat -c %h a) = 2 ]; }"#;
    mount.run("mkdir v; gabion versions enable /v");
    let scripts = [
        "echo bad > a; tree; is_back",
        "echo bad > a; one a; is_back; one d/b; [ $(cat a) = bad ]",
        "rm a; one a; is_back; rm -r d; tree; is_back",
        "rm -r a d; quiet trash restore -r /v/$top; is_back",
        "mv a c; mv d e; tree; is_back",
        "ln a c; tree; is_back",
        "rm d/b; touch a; gabion versions restore /v/$top --at $at; is_back",
        "rm d/b; touch a; one d/b; is_back",
        // A rename makes no link, and a newer name does not get the old content.
        "rm a; mv d/b c; one d/b; [ ! c -ef d/b ]",
        "echo new > a; ln a c; gabion versions restore /v/$top/a --at $at; [ \"$(cat a c | xargs)\" = 'text new' ]",
        "echo new > a; mkdir e; mv d/b e; gabion versions restore /v/$top/a --at $at; [ \"$(cat a e/b | xargs)\" = 'text new' ]",
        // A link would give the restored name more than its old permissions.
        "chmod 600 a; rm a; chmod 644 d/b; one a; [ $(stat -c %a a) = 600 ]",
    ];
    for (top, script) in scripts.into_iter().enumerate() {
        mount.run(&format!(
            "{FUNCTIONS}{restores}
            top={top}; mkdir -p v/$top/d; cd v/$top; echo text > a; ln a d/b; was=$(state /v/$top); at=$(now)
            {script}"
        ));
    }
}

#[test]
fn a_restore_needs_room_for_the_versions_of_the_names_that_it_takes() {
    needs!();
    let cluster = Cluster::plan().masters(1).start();
    let mount = Mount::start(&cluster, &[]);
    for (top, unit, needed) in [("bytes", "--bytes", 31), ("entries", "--entries", 12)] {
        mount.run(&format!(
            "mkdir -p {top}/d; gabion versions enable /{top}; cd {top}/d; echo text > a; ln a b
            gabion snapshot create /{top}@s; echo xx > a"
        ));
        let limit = |limit: u64| {
            let (path, limit) = (format!("/{top}"), limit.to_string());
            let arguments = ["quota", "set", path.as_str(), unit, limit.as_str()];
            cluster.operator().args(arguments).run().ok();
        };
        let (restore, both) = (
            format!("gabion snapshot restore /{top}/d@s"),
            format!("gabion cat /{top}/d/a /{top}/d/b | xargs"),
        );
        limit(needed - 1);
        mount.run(&format!(r#"fails quota {restore}; [ "$({both})" = 'xx xx' ]"#));
        limit(needed);
        mount.run(&format!(r#"{restore}; [ "$({both})" = 'text text' ]"#));
    }
}

#[test]
fn a_restore_needs_room_for_all_that_its_removals_leave() {
    needs!();
    let cluster = Cluster::plan().masters(1).start();
    let mount = Mount::start(&cluster, &[]);
    let cases = [
        ("mkdir n; ln z n/1; ln z n/2", "--bytes", 56),
        ("mkdir n; mkfifo n/p q", "--bytes", 23),
        ("rm p; echo text > p", "--entries", 10),
    ];
    for (top, (change, unit, needed)) in cases.into_iter().enumerate() {
        mount.run(&format!(
            "mkdir {top}; cd {top}; echo old > x; echo linked > z; mkfifo p; gabion versions enable /{top}
            gabion snapshot create /{top}@s; echo newer > x; {change}"
        ));
        let limit = |limit: u64| {
            let (path, limit) = (format!("/{top}"), limit.to_string());
            let arguments = ["quota", "set", path.as_str(), unit, limit.as_str()];
            cluster.operator().args(arguments).run().ok();
        };
        let (restore, versions) = (
            format!("gabion snapshot restore /{top}@s --delete"),
            format!("gabion versions list /{top}"),
        );
        limit(needed - 1);
        mount.run(&format!(
            r#"was=$({versions}); fails quota {restore}; [ "$({versions})" = "$was" ]"#
        ));
        limit(needed);
        mount.run(&format!("{restore}; [ $(gabion cat /{top}/x) = old ]"));
    }
}

#[test]
fn a_restore_needs_room_for_the_directories_of_the_versions_that_it_leaves() {
    needs!();
    let cluster = Cluster::plan().masters(1).start();
    let mount = Mount::start(&cluster, &[]);
    mount.run(
        "mkdir -p v/d/e; cd v/d/e; echo first > a; echo second > b; gabion snapshot create /v@s
        echo x > a; echo y > b; gabion versions enable /v",
    );
    let limit = |entries: &str| {
        let arguments = ["quota", "set", "/v", "--entries", entries];
        cluster.operator().args(arguments).run().ok();
    };
    let (restore, both) = ("gabion snapshot restore /v/d@s", "gabion cat /v/d/e/a /v/d/e/b | xargs");
    // There are four entries, and the two versions need three directories.
    limit("8");
    mount.run(&format!(r#"fails quota {restore}; [ "$({both})" = 'x y' ]"#));
    limit("9");
    mount.run(&format!(r#"{restore}; [ "$({both})" = 'first second' ]"#));
}

#[test]
fn a_restore_is_refused_exactly_if_a_quota_would_stop_it() {
    needs!();
    let cluster = Cluster::plan().masters(1).start();
    let mount = Mount::start(&cluster, &[]);
    let (trash, snapshot) = ("trash restore -r $q", "snapshot restore $q@s --delete");
    let cases = [
        // The other name of a link is outside the quota, or inside it.
        ("ln ../out l; rm l x", trash, 11),
        ("rm x; ln ../out l", snapshot, 4),
        ("ln x y; rm y x", trash, 4),
        // The links in a removed tree free their bytes once.
        ("rm x; mkdir n; echo a > n/1; ln n/1 n/2", snapshot, 4),
        // The quota is exceeded already.
        ("rm x; echo newer > n", snapshot, 4),
        // No version keeps the replaced file.
        (
            "gabion versions enable $q; gabion versions suspend $q; echo n > x",
            snapshot,
            4,
        ),
    ];
    for (top, (change, restore, needed)) in cases.into_iter().enumerate() {
        mount.run(&format!(
            "q=/{top}/q; mkdir -p $M$q; cd $M$q; echo linked > ../out; echo old > x; gabion snapshot create $q@s; {change}"
        ));
        let limit = |limit: u64| {
            let (path, limit) = (format!("/{top}/q"), limit.to_string());
            let arguments = ["quota", "set", path.as_str(), "--bytes", limit.as_str()];
            cluster.operator().args(arguments).run().ok();
        };
        limit(needed - 1);
        mount.run(&format!(
            r#"q=/{top}/q; was=$(gabion ls -1 $q); fails quota gabion {restore}; [ "$(gabion ls -1 $q)" = "$was" ]"#
        ));
        limit(needed);
        mount.run(&format!("q=/{top}/q; gabion {restore}; [ $(gabion cat $q/x) = old ]"));
    }
}

#[test]
fn a_quota_that_returns_from_the_trash_refuses_a_restore_before_it_begins() {
    needs!();
    let cluster = Cluster::plan().masters(1).start();
    let mount = Mount::start(&cluster, &[]);
    mount.run("mkdir -p top/q; echo one > top/q/a; echo two > top/q/b");
    cluster
        .operator()
        .args(["quota", "set", "/top/q", "--bytes", "7"])
        .run()
        .ok();
    mount.run(r#"rm -r top/q; fails quota gabion trash restore -r /top; [ -z "$(gabion ls -1 /top)" ]"#);
}

#[test]
fn the_trash_gives_old_times_only_to_the_directories_that_it_brings_back() {
    needs!();
    let cluster = Cluster::borrowed();
    let mount = Mount::start(&cluster, &["--cache", "0s"]);
    mount.run(
        "mkdir -p d/sub; echo text > d/sub/f; touch -d @1000 d/sub d; rm -r d/*; gabion trash restore -r /d
        [ $(stat -c %Y d/sub) = 1000 ]; [ $(stat -c %Y d) -gt 1000 ]",
    );
}

#[test]
fn old_content_does_not_reach_a_link_whose_directory_has_opened() {
    needs!();
    let cluster = Cluster::plan().masters(1).start();
    let mount = Mount::start(&cluster, &[]);
    mount.run("mkdir trash versions; gabion versions enable /versions");
    let changes = [
        ("chmod 755 other", "other/sub/b", "new"),
        ("chown 54321 other", "other/sub/b", "new"),
        ("mv other/sub public", "public/b", "new"),
        ("touch other", "other/sub/b", "secret"),
    ];
    for (store, options) in [("trash", ""), ("versions", "--at $at")] {
        for (top, (change, link, content)) in changes.into_iter().enumerate() {
            mount.run(&format!(
                r#"{FUNCTIONS}top=/{store}/{top}; mkdir $M$top; cd $M$top; mkdir -m 700 own other; mkdir other/sub
                echo secret > own/a; ln own/a other/sub/b; at=$(now); echo new > own/a; {change}
                gabion {store} restore $top/own/a {options}
                [ "$(gabion cat $top/own/a $top/{link} | xargs)" = 'secret {content}' ]"#
            ));
        }
    }
}

#[test]
fn a_private_directory_closes_a_file_only_if_that_has_moved_there() {
    needs!();
    let cluster = Cluster::plan().masters(1).start();
    let mount = Mount::start(&cluster, &[]);
    let restores = r#"
        is_back() { [ "$(state /$top)" = "$was" ]; [ f -ef private/sub/f ]; }
        is_closed() { [ $(stat -c %a $1) = 600 ]; }
        trash() { gabion trash restore /$top/f; }
        snapshot() { gabion snapshot restore /$top/f@s; }"#;
    let scripts = [
        "rm f; trash; is_back; rm f; snapshot; is_back; rm f; snapshot; is_back",
        "rm f private/sub/f; quiet trash restore -r /$top; is_back",
        "rm f private/sub/f; quiet snapshot restore /$top@s; is_back",
        "mv f private/sub/g; snapshot; is_closed f",
        "mv f private/sub/g; gabion snapshot restore /$top@s; is_closed f",
        "mkdir -m 700 other; rm f; mv private/sub/f other; trash; is_closed f",
        "mkdir -m 700 other; rm f; ln private/sub/f other; rm private/sub/f; snapshot; is_closed f",
        "mv private/sub/f g; rm f; mv g private/sub/f; trash; is_closed f",
        "chmod 755 private private/sub; rm f; chmod 700 private; trash; is_closed f",
        "rm f; chmod 600 private/sub/f; trash; is_closed f",
        // Neither the file nor the directory has an owner.
        "echo text | gabion upload - /$top/g; gabion mkdir /$top/other; gabion chmod 700 /$top/other
        echo newer | gabion upload -f - /$top/g; mv g other; gabion trash restore /$top/g --to /$top/g; is_closed g",
        // The file that has replaced it becomes private after its directory has had many paths.
        "for last in 5 9; do mkdir $last-0; echo old > $last-0/g; echo new > new; mv new $last-0/g
            for n in $(seq $last); do mv $last-$((n - 1)) $last-$n; done
            mv $last-$last/g private; mkdir $last-0; gabion trash restore /$top/$last-0/g; is_closed $last-0/g
        done",
    ];
    for (top, script) in scripts.into_iter().enumerate() {
        mount.run(&format!(
            "{FUNCTIONS}{restores}
            top=top{top}; mkdir $top; cd $top; mkdir -m 700 private private/sub; echo text > f; ln f private/sub/f
            was=$(state /$top); gabion snapshot create /$top@s
            {script}"
        ));
    }
}

#[test]
fn a_large_tree_comes_back_into_a_versioned_directory() {
    needs!();
    let cluster = Cluster::plan().masters(1).start();
    let mount = Mount::start(&cluster, &[]);
    let run = |script: &str| mount.run(&format!("{FUNCTIONS}{script}"));
    let describe = "gabion ls -1 /d/h/docs; stat -c '%a %u' d/h d/h/docs d/h/docs/a";
    run("fill /d/h; cd d/h/docs; touch {0..1000}");
    let was = run(describe);
    run("gabion snapshot create /d@s; gabion rm -r /d/h; gabion versions enable /d; quiet trash restore /d/h");
    assert_eq!(run(describe), was);
    run("gabion rm -r /d/h");
    run("quiet snapshot restore /d@s");
    assert_eq!(run(describe), was);
}

#[test]
fn a_restore_finds_the_removals_that_are_still_queued() {
    needs!();
    let cluster = Cluster::borrowed();
    let mount = Mount::start(&cluster, &["--write-back"]);
    mount.run(
        r#"mkdir queued; for f in {1..40}; do echo $f > queued/$f; done; gabion ls /queued; sleep 4
        rm queued/*; gabion trash restore -r /queued; [ $(ls queued | wc -l) = 40 ]"#,
    );
}
