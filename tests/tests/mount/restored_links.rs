//! A file that gets its old content back in place changes under all its names.

use gabion_tests::Cluster;
use gabion_tests::mount::Mount;

#[test]
fn a_restore_needs_room_in_a_quota_that_has_only_other_names() {
    needs!();
    let cluster = Cluster::plan().masters(1).start();
    let mount = Mount::start(&cluster, &[]);
    mount.run("mkdir w q; echo first > w/a; echo other > w/b; ln w/a w/b q; truncate -s 0 w/a w/b");
    let limit = |bytes: &str| {
        let arguments = ["quota", "set", "/q", "--bytes", bytes];
        cluster.operator().args(arguments).run().ok();
    };
    let (restore, both) = ("gabion trash restore -r --force /w", "gabion cat /q/a /q/b | xargs");
    // Each file would fit alone.
    limit("11");
    mount.run(&format!(r#"fails quota {restore}; [ -z "$({both})" ]"#));
    limit("12");
    mount.run(&format!(r#"{restore}; [ "$({both})" = 'first other' ]"#));
}

#[test]
fn a_restore_is_refused_exactly_if_the_quota_of_another_name_would_stop_it() {
    needs!();
    let cluster = Cluster::plan().masters(1).start();
    let mount = Mount::start(&cluster, &[]);
    // One program makes all changes, and `w` has a quota of 12 bytes. Both files had 6 bytes.
    let cases = [
        // `w` is full, but the restore frees space there first.
        ("ln w/a q; : > w/a; echo longer-text > w/b", "q", 6),
        // The other names are in different quotas.
        ("ln w/a q; ln w/b r; : > w/a; : > w/b", "q", 6),
        // One file shrinks, and so makes room for the other.
        ("ln w/a w/b q; : > w/a; echo longer-text > w/b", "q", 12),
        // The other name keeps a version of the present content.
        ("ln w/a q; echo x > w/a; gabion versions enable $top/q", "q", 8),
        // A name in a new directory must not get the old content, so that becomes a separate file.
        ("echo x > w/a; ln w/a q", ".", 14),
    ];
    for (top, (change, limited, needed)) in cases.into_iter().enumerate() {
        let run = |script: &str| mount.run(&format!("top=/{top}; mkdir -p $M$top/{{w,q,r}}; cd $M$top; {script}"));
        let limit = |below: &str, bytes: u64| {
            let (path, bytes) = (format!("/{top}/{}", below.trim_matches('.')), bytes.to_string());
            let arguments = ["quota", "set", path.trim_end_matches('/'), "--bytes", bytes.as_str()];
            cluster.operator().args(arguments).run().ok();
        };
        run(&format!("echo first > w/a; echo other > w/b; {change}"));
        limit("w", 12);
        limit("r", 6);
        let (restore, both) = (
            "gabion trash restore -r --force $top/w",
            "$(gabion cat $top/w/{a,b} | xargs)",
        );
        limit(limited, needed - 1);
        run(&format!(r#"was={both}; fails quota {restore}; [ "{both}" = "$was" ]"#));
        limit(limited, needed);
        run(&format!(r#"{restore}; [ "{both}" = 'first other' ]"#));
    }
}

#[test]
fn a_restore_needs_room_for_a_linked_file_in_a_quota_that_leaves_the_trash() {
    needs!();
    let cluster = Cluster::plan().masters(1).start();
    let mount = Mount::start(&cluster, &[]);
    for (top, (limited, bytes)) in [("q", "11"), ("q/s", "11"), ("q/s", "12")].into_iter().enumerate() {
        let run = |script: &str| mount.run(&format!("top=/{top}; mkdir -p $M$top; cd $M$top; {script}"));
        run("mkdir -p q/s; echo first > a; ln a q/s; : > a; echo other > q/s/b");
        let path = format!("/{top}/{limited}");
        cluster
            .operator()
            .args(["quota", "set", path.as_str(), "--bytes", bytes])
            .run()
            .ok();
        run("gabion rm -r $top/q");
        let restore = "gabion trash restore -r --all --force $top";
        match bytes {
            "11" => run(&format!("fails quota {restore}; fails NOT_FOUND gabion ls $top/q")),
            _ => run(&format!("{restore}; [ $(gabion cat $top/q/s/a) = first ]")),
        };
    }
}

#[test]
fn a_replaced_name_is_linked_again_unless_it_must_be_narrower() {
    needs!();
    let cluster = Cluster::plan().masters(1).start();
    let mount = Mount::start(&cluster, &[]);
    for (mode, links) in [(644, 2), (600, 1)] {
        let run = |script: &str| mount.run(&format!("mkdir -p $M/{mode}; cd $M/{mode}; {script}"));
        run("echo old > a; chmod 644 a; ln a b");
        run(&format!("echo new > c; chmod {mode} c; mv c b"));
        run(&format!("gabion trash restore /{mode}/b"));
        run(&format!(
            r#"[ "$(stat --cached=never -c '%a %h' a b | xargs)" = '644 {links} {mode} {links}' ]; [ $(cat b) = old ]"#
        ));
    }
}
