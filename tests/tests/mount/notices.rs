//! The leader's notices show other clients' changes long before the cache expires.

use gabion_tests::Cluster;
use gabion_tests::mount::Mount;

/// Longer than any of these tests may wait.
const CACHE: [&str; 2] = ["--cache", "10m"];

#[test]
fn stat_and_open_files_follow_changes_also_after_an_election() {
    needs!();
    let mut cluster = Cluster::plan().start();
    let mount = Mount::start(&cluster, &CACHE);
    mount.run(
        r#"gabion mkdir /d; echo one | gabion upload - /d/f; exec 3< d/f; read -u 3; stat d d/f
        gabion chmod 600 /d/f; soon '[ $(stat -c %a d/f) = 600 ]'
        echo two | gabion append - /d/f; soon 'read -u 3 line'; [ $line = two ]
        gabion mv /d/f /d/g; soon '[ ! -e d/f ]'; stat d/g"#,
    );
    let leader = cluster.wait_leader();
    cluster.kill(&leader);
    cluster.wait_leader_other_than(&leader);
    mount.run("gabion rm /d/g; soon '[ ! -e d/g ]'");
}
