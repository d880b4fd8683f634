//! A database whose connections share memory is open on one machine at a time, and no commit is lost when it changes hands.

use gabion_tests::Cluster;
use gabion_tests::mount::{Mount, Program};
use rustix::process::Signal;

use super::program_with;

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

/// These are the calls by which LMDB opens a database: its first connection sets up the shared memory, and later ones wait for that.
#[test]
fn an_lmdb_database_is_open_on_one_machine_at_a_time() {
    needs!();
    let cluster = Cluster::borrowed();
    let mounts = [(); 2].map(|()| Mount::start(&cluster, &["--cache", "1h"]));
    let (create, join) = ("lockf(f, LOCK_EX | LOCK_NB, 1)", "lockf(f, LOCK_SH, 1)");
    for (index, data) in [("lock.mdb", "data.mdb"), ("db-lock", "db")] {
        let [mut owner, mut neighbour, mut stranger] = [0, 0, 1].map(|mount| program_with(&mounts[mount], index));
        let open_data = format!("data = open('{data}', O_CREAT | O_RDWR)");
        owner.run(&format!("{create}; {join}; {open_data}"));
        stranger.run(&open_data);
        stranger.fails(create, "EAGAIN");
        stranger.fails(join, "ENOLCK");
        neighbour.fails(create, "EAGAIN");
        neighbour.run(&format!("{join}; close(f)"));
        stranger.fails(join, "ENOLCK");
        owner.run("write(data, b'committed'); close(f)");
        stranger.run(&format!("{create}; {join}; assert read(data, 99) == b'committed'"));
    }
    assert!(mounts[1].log().contains("LMDB"));
}
