//! What the command line, S3, released mounts and clusters at feature level 2 make of it.

use gabion_tests::Cluster;
use gabion_tests::mount::Mount;
use gabion_tests::released::{FBA1805, finish_upgrade};
use gabion_tests::s3::Gateway;

#[test]
fn a_mount_gains_the_features_when_the_upgrade_is_finished() {
    needs!();
    let cluster = Cluster::plan()
        .masters(1)
        .plain()
        .master_tables("[cluster]\nlevel = 2\n")
        .start();
    let mount = Mount::start(&cluster, &[]);
    let mut program = mount.program();
    program.run("mkdir('d'); f = open('f', O_CREAT | O_RDWR); write(f, b'x'); utime(f, ns=(1, 2_999_999))");
    program.run("import ctypes; libc = ctypes.CDLL(None, use_errno=True)");
    let times = "stat('f').st_atime_ns, stat('f').st_mtime_ns, stat('.').st_nlink";
    assert_eq!(program.run(times), "(2000000, 2000000, 1)");
    let calls = [
        ("link('f', 'g')", "EPERM"),
        ("mkfifo('p')", "EPERM"),
        ("open('.', O_TMPFILE | O_RDWR)", "ENOTSUP"),
    ];
    calls.iter().for_each(|(call, errno)| program.fails(call, errno));
    let exchange = "libc.renameat2(-100, b'copy', -100, b'd', 2) and errno.errorcode[ctypes.get_errno()]";
    mount.run(r"cp f copy; cmp f copy; touch $'\xff'");
    assert_eq!(program.run(exchange), "EINVAL");

    finish_upgrade(&cluster);
    calls.iter().for_each(|(call, _)| drop(program.run(call)));
    assert_eq!(program.run(exchange), "0");
    program.run("write(f, b'y'); utime(f, ns=(1, 2_999_999)); close(f)");
    assert_eq!(program.run(times), "(1, 2999999, 3)");
}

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
