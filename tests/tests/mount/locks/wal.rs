//! A SQLite database in WAL mode is open on one machine at a time, and no commit is lost when it changes hands.

use gabion_tests::Cluster;
use gabion_tests::mount::{Mount, Program};
use rustix::process::Signal;

/// Returns a program with the connection `db`, whose commits are not synced.
fn connect(mount: &Mount) -> Program {
    let mut program = mount.program();
    program.run("import sqlite3; db = sqlite3.connect('db', isolation_level=None, timeout=100)");
    program.run("def add(): db.execute('pragma synchronous = off'); db.execute('insert into t values (1)')");
    program.run("def count(): return db.execute('select count(*) from t').fetchall()[0][0]");
    program
}

#[track_caller]
fn assert_refused(program: &mut Program) {
    for call in ["count()", "add()"] {
        program.begin(call);
        assert_eq!(program.finish(), Err("OperationalError('disk I/O error')".to_owned()));
    }
}

#[test]
fn the_second_machine_is_refused_until_the_first_has_left() {
    needs!();
    let cluster = Cluster::borrowed();
    let mounts = [(); 2].map(|()| Mount::start(&cluster, &["--cache", "1h"]));
    let mut owner = connect(&mounts[0]);
    owner.run("db.executescript('pragma journal_mode = wal; create table t(n)')");
    for round in 0..4 {
        let (here, there) = (&mounts[round % 2], &mounts[1 - round % 2]);
        let (mut neighbour, mut stranger) = (connect(here), connect(there));
        owner.run("add()");
        assert_refused(&mut stranger);
        assert!(there.log().contains("SQLite database in WAL mode"));
        // The refusal has made the first mount give up everything that it does not need.
        neighbour.run("add(); db.close()");
        assert_refused(&mut stranger);
        owner.run("add()");
        if round < 2 {
            owner.run("db.close()");
        } else {
            owner.running.signal(Signal::KILL);
            let _ = owner.running.wait();
        }
        assert_eq!(stranger.run("count()"), (3 * round + 3).to_string());
        owner = stranger;
    }
    assert_eq!(
        owner.run("db.execute('pragma integrity_check').fetchall()"),
        "[('ok',)]"
    );
}
