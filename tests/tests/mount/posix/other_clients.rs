//! What the command line and S3 make of it.

use gabion_tests::Cluster;
use gabion_tests::mount::Mount;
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
        [ -p copy/fifo ]; [ $(stat -c %h copy/d) = 2 ]; [ copy/d -ef copy/a ]
        gabion download -r /s3/bucket $L/down; cmp $L/down/d bucket/a",
    );
    cluster.assert_clean();
}
