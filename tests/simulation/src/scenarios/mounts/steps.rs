//! The steps that these scenarios share.

use std::time::Duration;

use crate::mount::{Mount, Process};
use crate::scenarios::data::steps::DEADLINE;
use crate::workload::path;
use crate::{cluster, run, trace};

/// How long the calls on an impatient mount wait for the cluster.
pub(super) const WAIT: Duration = Duration::from_secs(2);

/// Starts an impatient mount called `writer`, and makes changes until it has the delegation of the new `directory`.
pub(super) async fn delegate(directory: &str) -> (Mount, Process) {
    let mount = Mount::start("writer", "/", |options| {
        (options.write_back, options.config.wait) = (true, WAIT)
    })
    .await;
    let (process, name) = (mount.process(0, 0), format!("{directory}/temporary"));
    cluster::admin()
        .create_dir_all(&path(&format!("/{directory}")))
        .await
        .expect("a directory can be created");
    run::until("the mount has a delegation", DEADLINE, async || {
        let is_delegated = trace::counted("got a delegation") > 0;
        assert_eq!(process.mkdir(&name, 0o755).await, Ok(()));
        assert_eq!(process.rmdir(&name).await, Ok(()));
        is_delegated
    })
    .await;
    assert_eq!(process.sync_directory(directory).await, Ok(()));
    (mount, process)
}
