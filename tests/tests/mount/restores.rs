//! A tree comes back with its owners and permissions, from a snapshot, the trash or versions.

use gabion_tests::Cluster;
use gabion_tests::mount::Mount;

/// `fill PATH` creates a private tree, and `state PATH` describes one. `now` prints a time that is later than all earlier changes.
const FUNCTIONS: &str = r#"
    umask 022
    fill() {
        gabion mkdir -p $1/docs/old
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
        [ "$(state /t)" = "$was" ]"#,
        // Versions
        r#"gabion mkdir /v; gabion versions enable /v; fill /v/h; was=$(state /v/h); at=$(now)
        echo bad > v/h/top; rm -r v/h/docs; echo bad > v/h/docs; echo new > v/h/new
        [ "$(gabion versions restore /v/h --at $at --delete -n | xargs)" = \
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
