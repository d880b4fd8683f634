//! The system calls, on one mount and between two.

use gabion_tests::Cluster;
use gabion_tests::mount::Mount;

#[test]
fn all_names_lead_to_one_file_on_every_mount() {
    needs!();
    let cluster = Cluster::borrowed();
    let mounts = [(); 2].map(|()| Mount::start(&cluster, &["--cache", "1h"]));
    let [mut one, mut other] = mounts.each_ref().map(Mount::program);
    one.run("mkdir('d'); f = open('f', O_CREAT | O_RDWR); write(f, b'buffered'); link('f', 'd/g')");
    other.run("assert Path('d/g').read_bytes() == b'buffered' and stat('f').st_ino == stat('d/g').st_ino");
    assert_eq!(
        one.run("fstat(f).st_nlink, stat('.').st_nlink, stat('d').st_nlink"),
        "(2, 3, 2)"
    );
    one.run("unlink('f'); write(f, b'!'); fsync(f)");
    other.run("assert Path('d/g').read_bytes() == b'buffered!'");
    assert_eq!(one.run("fstat(f).st_nlink"), "1");
    one.run("unlink('d/g'); write(f, b'?'); fsync(f)");
    assert_eq!(one.run("fstat(f).st_nlink, pread(f, 99, 0)"), "(0, b'buffered!?')");
}

#[test]
fn an_open_file_outlives_its_last_path_although_the_trash_has_a_link_to_it() {
    needs!();
    let cluster = Cluster::borrowed();
    let mount = Mount::start(&cluster, &[]);
    let mut program = mount.program();
    program.run("mkdir('d'); f = open('f', O_CREAT | O_RDWR); link('f', 'd/g'); data = 300_000 * b'x'");
    mount.run("gabion rm -r /d");
    program.run("unlink('f'); write(f, data); fsync(f)");
    mount.run("gabion trash restore /d; [ $(wc -c < d/g) = 300000 ]; gabion rm -r --now /d");
    program.run("write(f, data); fsync(f); posix_fadvise(f, 0, 0, POSIX_FADV_DONTNEED)");
    program.run("assert pread(f, 1 << 20, 0) == 2 * data");
}

#[test]
fn the_trash_and_snapshots_bring_every_name_back() {
    needs!();
    let cluster = Cluster::borrowed();
    Mount::start(&cluster, &[]).run(
        r#"gabion mkdir /d; echo old | gabion upload - /d/f; mkdir d/e; ln d/f d/e/g; gabion snapshot create /d@s
        rm -r d/f d/e; gabion trash restore -r /d; echo new > d/f; [ $(cat d/e/g)$(stat -c %h d/f) = new2 ]
        fails cross-device ln d/.snapshot/s/f h
        cp -a d/.snapshot/s back; [ back/f -ef back/e/g ]; [ $(cat back/e/g) = old ]"#,
    );
}

#[test]
fn a_file_can_have_a_thousand_names() {
    needs!();
    let cluster = Cluster::borrowed();
    let mount = Mount::start(&cluster, &[]);
    let mut program = mount.program();
    program.run("Path('0').touch(); [link('0', str(n)) for n in range(1, 1000)]");
    program.fails("link('0', 'more')", "EMLINK");
}

#[test]
fn special_files_work_and_devices_stay_closed() {
    needs!();
    let cluster = Cluster::borrowed();
    let mount = Mount::start(&cluster, &["--cache", "0s"]);
    mount.run(
        r#"mkfifo fifo; echo through > fifo & [ $(cat fifo) = through ]; wait
        exec 3<> fifo; rm fifo; echo removed >&3; [ $(head -n 1 <&3)$(stat -Lc %h /dev/fd/3) = removed0 ]
        mknod null c 1 3; fails denied cat null; mknod disk b 259 70000"#,
    );
    let mut program = mount.program();
    program.run("import socket; server, client = socket.socket(socket.AF_UNIX), socket.socket(socket.AF_UNIX)");
    program.run("server.bind('s'); server.listen(); client.connect('s'); client.send(b'hi')");
    assert_eq!(program.run("server.accept()[0].recv(9)"), "b'hi'");
    let seen = Mount::start(&cluster, &[]).run("stat -c '%F %Hr %Lr' null disk s");
    assert_eq!(
        seen,
        "character special file 1 3\nblock special file 259 70000\nsocket 0 0\n"
    );
}

#[test]
fn times_are_exact_and_reads_leave_the_access_time() {
    needs!();
    let cluster = Cluster::borrowed();
    let mounts = [(); 2].map(|()| Mount::start(&cluster, &["--cache", "0s"]));
    let [mut one, mut other] = mounts.each_ref().map(Mount::program);
    one.run("mkdir('d'); symlink('f', 'l'); f = open('f', O_CREAT | O_WRONLY); write(f, b'x')");
    one.run("[utime(name, ns=(-1, 2 ** 33 * 10 ** 9 + 7), follow_symlinks=False) for name in 'dlf']; close(f)");
    other.run("listdir('d'); Path('l').read_bytes()");
    for name in ["d", "l", "f"] {
        let times = format!("lstat('{name}').st_atime_ns, lstat('{name}').st_mtime_ns");
        assert_eq!(other.run(&times), "(-1, 8589934592000000007)", "{name}");
    }
    // `make` compares these.
    one.run("for n in range(20): Path(f'd/{n}').write_bytes(n % 2 * b'x')");
    other.run("times = [stat(f'd/{n}').st_mtime_ns for n in range(20)]; assert times == sorted(set(times))");
}

#[test]
fn a_file_without_a_name_appears_whole_or_not_at_all() {
    needs!();
    let cluster = Cluster::borrowed();
    let mount = Mount::start(&cluster, &[]);
    let mut program = mount.program();
    program.run("data = random.Random(1).randbytes(300_000)");
    program.run("name = lambda f, to: link(f'/proc/self/fd/{f}', to, src_dir_fd=f, follow_symlinks=True)");
    program.run("f = open('.', O_TMPFILE | O_RDWR, 0o640); write(f, data); fsync(f); write(f, b'end')");
    assert_eq!(program.run("listdir(), fstat(f).st_nlink"), "([], 0)");
    program.run("name(f, 'f')");
    let entry = cluster.stat("/f").unwrap();
    assert_eq!((entry.length, entry.mode), (300_003, 0o640));
    program.run("unlink('f'); write(f, b'again'); fsync(f); assert pread(f, 9, 300_000) == b'endagain'; close(f)");
    program.run("f = open('.', O_TMPFILE | O_EXCL | O_WRONLY); write(f, b'x')");
    program.fails("name(f, 'g')", "ENOENT");
    program.run("close(f)");
    mount
        .run("seq 99999 | gabion upload - /numbers; gabion download /numbers downloaded; seq 99999 | cmp - downloaded");
}

#[test]
fn names_need_not_be_utf8() {
    needs!();
    let cluster = Cluster::borrowed();
    let mount = Mount::start(&cluster, &[]);
    mount.run(r"mkdir $'\xff'; echo x > $'\xff/caf\xe9'; ln -s $'\xff/caf\xe9' link; mkdir é");
    assert_eq!(cluster.names("/"), ["link", "é", "\u{fdd0}ÿ"]);
    Mount::start(&cluster, &[]).run(
        r#"[ $(cat link)$(stat -c %s link) = x6 ]; [ "$(readlink link)" = $'\xff/caf\xe9' ]
        [ "$(find . -type f)" = $'./\xff/caf\xe9' ]; [ $(gabion cat /link) = x ]; rm -r $'\xff'"#,
    );
}

#[test]
fn cp_shares_chunks_and_the_copies_stay_independent() {
    needs!();
    let cluster = Cluster::borrowed();
    let mount = Mount::start(&cluster, &[]);
    mount.run(
        "mkdir d; seq 500000 > $L/large; cp $L/large d/large; echo small > d/small; gabion snapshot create /d@s
        cp d/large copy; cp d/small small; echo old > replaced; cp d/large replaced; cp d/.snapshot/s/large restored",
    );
    let chunks = |paths: &[&str]| cluster.chunks_of(&Vec::from_iter(paths.iter().map(ToString::to_string)));
    assert_eq!(
        chunks(&["/copy", "/replaced", "/restored", "/small"]),
        chunks(&["/d/large", "/d/small"])
    );

    let mut program = mount.program();
    program.run("data = Path('copy').read_bytes(); source, target = open('d/large', O_RDWR), open('copy', O_RDWR)");
    program.run("pwrite(source, b'source', 9); pwrite(target, b'target', 0); pread(target, 1 << 22, 0)");
    assert_eq!(program.run("copy_file_range(source, target, 1 << 21, 7, 3)"), "2097152");
    program.run("expected = b'tar' + data[7:9] + b'source' + data[15:7 + (1 << 21)] + data[3 + (1 << 21):]");
    program.run("pwrite(source, b'later', 20); fsync(source); assert pread(target, 1 << 22, 0) == expected");

    // The kernel copies by itself if the files cannot share chunks.
    mount.run(
        "gabion upload --replicas 2 $L/large /two; cp two three; cmp three $L/large
        gabion snapshot rm /d@s; rm -r d; cmp restored $L/large; cmp replaced $L/large",
    );
    assert!(chunks(&["/two"]).is_disjoint(&chunks(&["/three"])));
}

#[test]
fn links_and_copies_count_against_quotas() {
    needs!();
    let cluster = Cluster::borrowed();
    let mount = Mount::start(&cluster, &[]);
    mount.run("mkdir q; head -c 2M /dev/urandom > f");
    cluster
        .operator()
        .args(["quota", "set", "/q", "--bytes", "3MiB"])
        .run()
        .ok();
    mount.run("ln f q/one; ln f q/two; fails quota cp f q/copy; fails quota truncate -s 4M f");
}
