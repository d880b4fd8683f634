//! `gabion trash restore` finds what was lost, even after a rename or if versions keep it.

use gabion_tests::Cluster;

fn gabion(cluster: &Cluster, line: &str) -> String {
    cluster.operator().args(line.split(' ')).run().ok().text()
}

fn put(cluster: &Cluster, path: &str, content: &str) {
    let local = cluster.path().join("content");
    std::fs::write(&local, content).expect("the directory of the cluster is writable");
    gabion(cluster, &format!("upload -pf {} {path}", local.display()));
}

#[test]
fn a_removal_is_found_under_the_new_name_of_its_directory() {
    let cluster = Cluster::plan().masters(1).start();
    put(&cluster, "/site/f", "ancient");
    gabion(&cluster, "rm -r /site");
    for path in ["/new/f", "/new/g"] {
        put(&cluster, path, "recent");
        gabion(&cluster, &format!("rm {path}"));
    }
    gabion(&cluster, "mv /new /site");
    // This is another file, although it has the former path.
    put(&cluster, "/new/f", "unrelated");
    gabion(&cluster, "rm /new/f");
    for path in ["/site/f", "/site/g"] {
        gabion(&cluster, &format!("trash restore {path}"));
        assert_eq!(gabion(&cluster, &format!("cat {path}")), "recent");
    }
    cluster.assert_clean();
}

#[test]
fn what_versions_keep_comes_back_too() {
    let cluster = Cluster::plan().masters(1).start();
    gabion(&cluster, "mkdir -p /top/v");
    gabion(&cluster, "versions enable /top/v");
    put(&cluster, "/top/v/f", "good");
    for restore in ["trash restore /top/v/f", "trash restore -r /top"] {
        gabion(&cluster, "rm /top/v/f");
        gabion(&cluster, restore);
        assert_eq!(gabion(&cluster, "cat /top/v/f"), "good", "{restore}");
    }
    let before = gabion_protocol::text::exact_time(gabion_protocol::process::wall_ms());
    put(&cluster, "/top/v/f", "bad");
    gabion(&cluster, &format!("trash restore -r --force /top --at {before}"));
    assert_eq!(gabion(&cluster, "cat /top/v/f"), "good");
    cluster.assert_clean();
}
