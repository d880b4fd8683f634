//! Several clients and one file.

use gabion_tests::Cluster;
use gabion_tests::mount::Mount;

#[test]
fn open_sees_what_was_closed_whatever_is_cached() {
    needs!();
    let cluster = Cluster::borrowed();
    let mounts = [(); 2].map(|()| Mount::start(&cluster, &["--cache", "1h"]));
    let [mut writer, mut reader] = mounts.each_ref().map(Mount::program);
    let overwrite = "Path('f').write_bytes(data); utime('f', (1, 1))";
    let replace = "Path('g').write_bytes(data); rename('g', 'f')";
    for (change, then) in [
        (overwrite, "close(f)"),
        (overwrite, "'stays open'"),
        (replace, "close(f)"),
    ] {
        for (seed, length) in [5, 5, 5000, 3_000_000, 70_000, 0].into_iter().enumerate() {
            let data = format!("data = random.Random({seed}).randbytes({length})");
            writer.run(&format!("{data}; {change}"));
            reader.run(&format!(
                "{data}; f = open('f', O_RDONLY); assert read(f, 2_000_000) == data[:2_000_000]; {then}"
            ));
        }
    }
}

#[test]
fn a_reader_follows_the_length_of_its_open_file() {
    needs!();
    let cluster = Cluster::borrowed();
    let mount = Mount::start(&cluster, &["--cache", "0s"]);
    let mut reader = mount.program();
    reader.run("Path('f').write_bytes(3_000_000 * b'x'); f = open('f', O_RDONLY); pread(f, 1, 0)");
    mount.run("gabion truncate 5000 /f");
    assert_eq!(reader.run("len(pread(f, 2_000_000, 0))"), "5000");
    mount.run("echo more | gabion append - /f");
    assert_eq!(reader.run("pread(f, 5, 4999)"), "b'xmore'");
}

#[test]
fn writers_of_one_file_keep_each_others_bytes() {
    needs!();
    let cluster = Cluster::borrowed();
    let mounts = [(); 2].map(|()| Mount::start(&cluster, &[]));
    let [mut one, mut other] = mounts.each_ref().map(Mount::program);
    one.run("f = open('f', O_CREAT | O_RDWR); write(f, b'....'); fsync(f); pwrite(f, b'a', 0)");
    other.fails("open('f', O_CREAT | O_EXCL)", "EEXIST");
    other.run("f = open('f', O_RDWR); pwrite(f, b'bbb', 2); close(f)");
    one.run("fsync(f); assert pread(f, 9, 0) == b'a.bbb'");

    other.run("unlink('f')");
    one.fails("write(f, b'lost'); close(f)", "ESTALE");
}

#[test]
fn appends_stay_whole_and_tail_follows_them() {
    needs!();
    let cluster = Cluster::borrowed();
    let mounts = [(); 2].map(|()| Mount::start(&cluster, &["--cache", "10ms"]));
    let script = r#"
        lines() { for n in $(seq 30); do printf '%s %0300d\n' $1 $n >> $2; done; }
        touch log; trap 'kill $(jobs -p)' EXIT
        for copy in 1 2; do tail -f -s 0.01 -c +1 log > $L/$copy & done
        set +x; lines a log & lines b $OTHER/log; wait $!; lines a $L/all; lines b $L/all; set -x
        gabion cat /log > $L/stored; sort -sk 1,1 $L/stored | cmp - $L/all
        soon 'cmp -s $L/1 $L/stored && cmp -s $L/2 $L/stored'"#;
    mounts[0].shell(script).env("OTHER", mounts[1].path()).run().ok();

    let mut logger = mounts[1].program();
    logger.run("write(open('log', O_WRONLY | O_APPEND), b'never closed')");
    mounts[0].run("soon 'grep -q never log'");
}

#[test]
fn readers_that_race_with_a_growing_file_get_no_zeros() {
    needs!();
    let cluster = Cluster::borrowed();
    let mounts = [(); 2].map(|()| Mount::start(&cluster, &["--cache", "0s"]));
    let mut writer = mounts[0].program();
    writer.run("f = open('f', O_CREAT | O_WRONLY | O_APPEND | O_SYNC)");
    let mut readers = [0, 0, 1, 1].map(|number| mounts[number].program());
    for reader in &mut readers {
        reader.run("f = open('f', O_RDONLY); got = b''");
        reader.begin("while len(got) < 30_000: got += read(f, 5000)");
    }
    writer.run("for _ in range(30): write(f, 1000 * b'x')");
    for reader in &mut readers {
        reader.finish().unwrap();
        assert_eq!(reader.run("got.count(b'x')"), "30000");
    }
}
