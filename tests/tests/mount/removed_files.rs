//! Files that are removed or replaced while a program opens them, or has them open.

use gabion_tests::mount::Mount;
use gabion_tests::{Cluster, scaled};

/// `O_PATH` stops after the lookup, and `/proc` then sends the rest of an `open`. So the replacement always falls in between.
#[test]
fn an_open_gets_the_file_that_it_has_looked_up() {
    needs!();
    let cluster = Cluster::borrowed();
    let [mount, other] = [(); 2].map(|()| Mount::start(&cluster, &["--cache", "0s"]));
    let [mut program, mut replacer] = [&mount, &other].map(Mount::program);
    program.run("def again(flags): return open(f'/proc/self/fd/{found}', flags)");
    for content in ["b''", "b'old'"] {
        for removal in ["Path('new').touch(); rename('new', 'f')", "unlink('f')"] {
            for check in [
                "assert read(again(O_RDONLY), 9) == content",
                "assert fstat(found).st_size == len(content)",
                "close(again(O_RDWR))",
                "f = again(O_WRONLY | O_TRUNC)",
            ] {
                replacer.run(&format!("Path('f').write_bytes({content})"));
                program.run(&format!("content = {content}; found = open('f', O_PATH)"));
                replacer.run(removal);
                program.run(check);
            }
            program.fails("write(f, b'lost')", "ESTALE");
        }
    }
    replacer.run("symlink('old', 'link')");
    program.run("found = open('link', O_PATH | O_NOFOLLOW)");
    replacer.run("symlink('new', 'next'); rename('next', 'link')");
    assert_eq!(program.run("readlink('', dir_fd=found)"), "old");
}

#[test]
fn no_open_fails_while_another_machine_replaces_or_recreates_its_file() {
    needs!();
    let cluster = Cluster::borrowed();
    let mounts = [(); 2].map(|()| Mount::start(&cluster, &[]));
    let rounds = scaled(150, 5000);
    let define = |name: &str, body: &str| format!(r#"exec("def {name}(n):\n {body}")"#);
    let publish = "Path(f'{getpid()}').write_bytes(n % 3 * b'ab'); rename(f'{getpid()}', 'value')";
    let take =
        "assert Path('value').read_bytes() in (b'', b'ab', b'abab'); stat('value'); close(open('value', O_RDWR))";
    let recreate = "close(open('lock', O_CREAT | O_WRONLY)); Path('lock').unlink(missing_ok=True)";
    mounts[0].run("touch value");
    let mut programs = [
        (0, publish),
        (0, publish),
        (1, take),
        (1, take),
        (0, recreate),
        (1, recreate),
    ]
    .map(|(mount, body)| {
        let mut program = mounts[mount].program();
        program.run(&define("step", body));
        program
    });
    for program in &mut programs {
        program.begin(&format!("for n in range({rounds}): step(n)"));
    }
    assert_eq!(
        programs.map(|mut program| program.finish()),
        [(); 6].map(|()| Ok("None".to_owned()))
    );
}

/// The mount cannot open these rivals itself, so each lost race costs the kernel's only retry.
#[test]
fn no_creation_fails_while_another_machine_keeps_taking_the_name() {
    needs!();
    let cluster = Cluster::borrowed();
    let mounts = [(); 2].map(|()| Mount::start(&cluster, &[]));
    let [mut creator, mut rival] = mounts.each_ref().map(Mount::program);
    rival.run("from contextlib import suppress; Path('target').touch(); mkfifo('fifo')");
    for take in ["symlink('target', 'name')", "link('fifo', 'name')"] {
        let step =
            format!(r"with suppress(FileExistsError): {take}\n with suppress(FileNotFoundError): unlink('name')");
        rival.begin(&format!(r#"exec("while not path.exists('done'):\n {step}")"#));
        creator.run(&format!(
            "for _ in range({}): close(open('name', O_CREAT | O_RDWR))",
            scaled(150, 5000)
        ));
        creator.run("mkdir('done')");
        rival.finish().unwrap();
        creator.run("rmdir('done')");
    }
}

#[test]
fn an_open_file_can_be_reopened_and_changed_while_the_trash_has_it() {
    needs!();
    let cluster = Cluster::borrowed();
    for options in [&[][..], &["--write-back"]] {
        Mount::start(&cluster, options).run(
            r#"echo kept | gabion upload - /f; exec 3< f; rm f
            [ $(cat /dev/fd/3) = kept ]; chmod 600 /dev/fd/3; echo more >> /dev/fd/3
            [ "$(stat -Lc '%a %h' /dev/fd/3) $(xargs <&3)" = "600 0 kept more" ]
            gabion trash restore /f; [ $(cat f) = kept ]
            exec 3< f; gabion rm --now /f; [ $(cat /dev/fd/3) = kept ]
            gabion upload $(type -P bash) /shell; chmod +x shell; ./shell -c 'rm shell; exec /proc/self/exe -c true'"#,
        );
    }
}

#[test]
fn only_the_machine_that_has_removed_an_open_file_can_still_write_to_it() {
    needs!();
    let cluster = Cluster::borrowed();
    let mounts = [(); 2].map(|()| Mount::start(&cluster, &["--cache", "1h"]));
    let [mut remover, mut writer] = mounts.each_ref().map(Mount::program);
    // Only the first of these removals goes to the trash.
    for (flags, removal) in [
        ("O_RDONLY", "unlink('f')"),
        ("O_RDWR", "unlink('f')"),
        ("O_RDONLY", "Path('new').touch(); rename('new', 'f')"),
    ] {
        writer.run("Path('f').write_bytes(b'old'); files = [open('f', O_RDWR), open('f', O_WRONLY | O_APPEND)]");
        remover.run(&format!("f = open('f', {flags}); {removal}"));
        remover.run("log = open(f'/dev/fd/{f}', O_WRONLY | O_APPEND); write(log, b'+own'); fsync(log)");
        writer.fails("write(files[1], b'lost'); fsync(files[1])", "ESTALE");
        writer.fails("write(files[0], b'lost'); fsync(files[0])", "ESTALE");
        assert_eq!(remover.run("pread(f, 99, 0)"), "b'old+own'", "{flags} {removal}");
    }
}
