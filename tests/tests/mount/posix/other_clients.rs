//! What the command line, S3 and released mounts make of it.

use gabion_tests::Cluster;
use gabion_tests::mount::Mount;
use gabion_tests::released::FBA1805;
use gabion_tests::s3::Gateway;

#[test]
fn s3_and_the_command_line_treat_each_name_as_a_file() {
    needs!();
    let cluster = Cluster::plan().masters(1).start();
    let (s3, mount) = (Gateway::start(&cluster, &[]), Mount::start(&cluster, &[]));
    s3.create_bucket("bucket");
    mount.run("cd s3/bucket; echo old > a; ln a b; ln a c; mkfifo fifo; touch empty");
    assert_eq!(
        s3.request("GET", "/bucket?list-type=2").ok().all("Key"),
        ["a", "b", "c", "empty"]
    );
    for method in ["GET", "HEAD"] {
        assert_eq!(s3.request(method, "/bucket/fifo").send().status, 404);
        s3.request(method, "/bucket/empty").ok();
    }
    s3.request("PUT", "/bucket/b").body("new").ok();
    s3.request("DELETE", "/bucket/c").ok();
    mount.run(
        "cd s3; [ $(cat bucket/a)$(cat bucket/b) = oldnew ]; ln bucket/a bucket/d; gabion cp -r /s3/bucket /s3/copy
        [ -p copy/fifo ]; [ $(stat -c %h copy/d) = 1 ]; gabion download -r /s3/bucket $L/down; cmp $L/down/d bucket/a",
    );
    cluster.assert_clean();
}

#[test]
fn a_released_mount_works_beside_the_new_files() {
    needs!();
    let Some(programs) = FBA1805.programs() else { return };
    let mut cluster = Cluster::plan().masters(1).plain().start();
    let new = Mount::start(&cluster, &[]);
    new.run("mkdir d e; echo one > d/f; ln d/f e/f; ln d/f g; mkfifo fifo; gabion rm -r /d");
    cluster.use_programs(Some(&programs));
    Mount::start(&cluster, &[]).run(
        "echo two >> g; [ $(wc -l < e/f) = 2 ]; [ -f fifo ]; [ ! -s fifo ]; fails Invalid truncate -s 1 fifo
        exec 3>> g; rm g; echo three >&3; exec 3>&-; mv e/f h",
    );
    new.run(r#"[ "$(xargs < h)" = 'one two three' ]; [ -p fifo ]"#);
}
