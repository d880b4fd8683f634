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
