//! Features that depend on the kernel behave as the manual's table says, on both sides of the version that it names.

use gabion_tests::Cluster;
use gabion_tests::mount::{Mount, has_kernel, kernel_is_at_least};

use super::write_back::small_plan;

#[test]
fn truncating_at_open_clears_setuid() {
    needs!();
    if !has_kernel((5, 11)) {
        return;
    }
    let cluster = Cluster::borrowed();
    let mount = Mount::start(&cluster, &["--allow-other"]);
    let mut program = mount.program();
    program.run("Path('f').write_bytes(b'x'); chmod('f', 0o6777); seteuid(1234)");
    program.run("close(open('f', O_WRONLY | O_TRUNC))");
    assert_eq!(cluster.stat("/f").unwrap().mode, 0o777);
}

#[test]
fn a_shared_map_of_an_appending_descriptor_needs_linux_6_6() {
    needs!();
    let cluster = Cluster::borrowed();
    let mount = Mount::start(&cluster, &[]);
    let mut program = mount.program();
    program.run("log = open('log', O_CREAT | O_RDWR | O_APPEND); write(log, b'abc')");
    assert_eq!(program.run("mmap.mmap(log, 0, mmap.MAP_PRIVATE)[:]"), "b'abc'");
    assert_eq!(program.run("mmap.mmap(open('log', O_RDWR), 0)[:]"), "b'abc'");
    let shared = "mmap.mmap(log, 0)[:]";
    if kernel_is_at_least((6, 6)) {
        assert_eq!(program.run(shared), "b'abc'");
    } else {
        program.fails(shared, "ENODEV");
    }
}

#[test]
fn a_keeper_needs_linux_6_9() {
    needs!();
    let cluster = Cluster::borrowed();
    let output = Mount::prepare(&cluster).run(
        "cd $L; trap 'kill $(jobs -p)' EXIT; gabion mount -f --keep socket &> keeper &
        gabion mount --keeper socket $M 2>&1; echo x > $M/f; [ $(gabion cat /f) = x ]",
    );
    assert_eq!(
        output.contains("needs Linux 6.9"),
        !kernel_is_at_least((6, 9)),
        "{output}"
    );
}

#[test]
fn id_mapping_needs_linux_6_12() {
    needs!();
    let cluster = Cluster::borrowed();
    let mount = Mount::prepare(&cluster);
    let outcome = cluster
        .gabion()
        .args(["mount", "--allow-idmap"])
        .arg(mount.path())
        .run();
    let is_supported = kernel_is_at_least((6, 12));
    assert_eq!(outcome.code() == 0, is_supported, "{outcome}");
    assert_eq!(outcome.stderr.contains("IDMAP"), !is_supported, "{outcome}");
    assert_eq!(mount.is_mounted(), is_supported);
}

#[test]
fn finding_the_holes_of_a_writable_file_needs_linux_6_16() {
    needs!();
    let cluster = Cluster::borrowed();
    let mount = Mount::start(&cluster, &[]);
    let mut program = mount.program();
    program.run("f = open('f', O_CREAT | O_RDWR); pwrite(f, b'x', 1 << 20)");
    let expected = if kernel_is_at_least((6, 16)) { "1048576" } else { "0" };
    assert_eq!(program.run("lseek(f, 0, SEEK_DATA)"), expected);
}

#[test]
fn a_lookup_that_fails_in_an_outage_keeps_nested_mounts() {
    needs!("mount");
    let mut cluster = small_plan().start();
    let mount = Mount::start(&cluster, &["--cache", "1h", "--wait", super::faults::SHORT_WAIT]);
    mount.run("mkdir nested; mount -t tmpfs nested nested; touch nested/f");
    let mut program = mount.program();
    program.run("import time; stat('.')");
    cluster.kill("m1");
    // The lookups succeed until the lease has expired.
    let errno = if kernel_is_at_least((7, 3)) { "EIO" } else { "ENOMEM" };
    program.fails("while True: stat('nested/f'); time.sleep(0.1)", errno);
    cluster.start("m1");
    cluster.wait_ready();
    program.run("stat('nested/f')");
}
