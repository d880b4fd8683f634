//! `write` reports a full quota, because many programs ignore the result of `close`.

use gabion_client::{QuotaChange, QuotaLimits};

use crate::cluster;
use crate::mount::{Errno, Mount, OFlags, Process, Result};
use crate::scenarios::data::steps::form;
use crate::workload::path;

/// Returns a program on a mount that has the directory `free`, and `limited` with a quota of 100 bytes.
async fn prepare() -> Result<Process> {
    form::<3>(&[]).await;
    let program = Mount::start("mount", "/", |_| ()).await.process(0, 0);
    program.mkdir("free", 0o755).await?;
    program.mkdir("limited", 0o755).await?;
    let quota = QuotaChange::Set(QuotaLimits {
        bytes: Some(100),
        entries: None,
    });
    let set = cluster::admin().set_quota(&path("/limited"), quota).await;
    set.expect("the cluster is healthy");
    Ok(program)
}

/// Appends as a shell does, and returns the result of `write`.
async fn append(program: &Process, path: &str, length: usize) -> Result<()> {
    let file = program.open(path, OFlags::WRONLY | OFlags::APPEND, 0).await?;
    let written = file.append(&vec![1; length]).await;
    let closed = file.close().await;
    assert!(written.is_err() || closed.is_ok(), "only close has failed");
    written
}

pub(super) async fn a_write_is_refused_by_the_quota_above_any_name() {
    let calls = async {
        let program = prepare().await?;
        program.write_file("free/f", b"").await?;
        program.link("free/f", "limited/a").await?;
        assert_eq!(append(&program, "free/f", 101).await, Err(Errno::DQUOT));
        program.link("free/f", "limited/b").await?;
        assert_eq!(append(&program, "limited/a", 101).await, Err(Errno::DQUOT));
        // Its two names there count once.
        append(&program, "free/f", 100).await
    };
    calls.await.expect("the other calls fit the quota");
}

pub(super) async fn a_file_that_stays_open_does_not_hide_a_full_quota_from_the_next_open() {
    let calls = async {
        let program = prepare().await?;
        program.write_file("limited/log", b"").await?;
        let reader = program.open("limited/log", OFlags::RDONLY, 0).await?;
        let other = Mount::start("other", "/", |_| ()).await.process(0, 0);
        append(&program, "limited/log", 20).await?;
        other.write_file("limited/rest", &[1; 80]).await?;
        assert_eq!(append(&program, "limited/log", 10).await, Err(Errno::DQUOT));
        reader.close().await
    };
    calls.await.expect("the other calls fit the quota");
}
