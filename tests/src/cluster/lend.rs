//! Clusters that harmless tests use one after the other.
//!
//! The servers take seconds to start and to stop. A test that only uses a cluster, and breaks nothing, borrows one: it finds no
//! file there, has it for itself, and what it leaves is removed before the next one gets it.

use std::io::Write as _;
use std::ops::Deref;
use std::process::{ChildStdin, Command, Stdio};
use std::sync::{LazyLock, mpsc};
use std::time::{Duration, Instant};

use gabion_client::Error;
use gabion_protocol::FsPath;
use parking_lot::Mutex;

use super::Cluster;
use crate::load::connect;

/// The clusters that no test uses, each with the time of its return, oldest first.
static IDLE: Mutex<Vec<(Instant, Cluster)>> = Mutex::new(Vec::new());

/// An idle cluster takes about 5% of a core, so after this time it has cost more than a new one would.
const IDLE_MAX: Duration = Duration::from_secs(20);

/// Removes the directories that it is told when this process has ended: nothing is dropped then that is kept for the next test.
static CLEANER: LazyLock<Mutex<ChildStdin>> = LazyLock::new(|| {
    // The servers end with this process, too, and may still write for a moment.
    let script = "while read -r dir; do dirs+=(\"$dir\"); done; for _ in {1..20}; do rm -rf \"${dirs[@]}\" && break; sleep 0.2; done";
    let cleaner = Command::new("bash")
        .args(["-c", script])
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn();
    let input = cleaner.expect("bash starts").stdin.take();
    Mutex::new(input.expect("its input is a pipe"))
});

/// A cluster for one test. It cannot be changed, only used: who kills a server starts a cluster of his own.
#[derive(Debug)]
pub struct Borrowed(Option<Cluster>);

impl Cluster {
    /// Lends a running cluster of one master and three chunkservers without any file.
    ///
    /// # Panics
    /// If none is there and none starts.
    #[must_use]
    pub fn borrowed() -> Borrowed {
        let idle = IDLE.lock().pop();
        Borrowed(Some(idle.map_or_else(start, |(_, cluster)| cluster)))
    }

    /// Removes all files, snapshots and what lies in the trash; and what the test had on this machine.
    fn empty(&self) -> Result<(), Error> {
        // There is none if the test needed none.
        let _ = std::fs::remove_dir_all(self.scratch(""));
        self.runtime().block_on(async {
            let client = connect(&self.access()).await;
            for snapshot in client.snapshots(None).await? {
                client.remove_snapshot(&snapshot.directory, &snapshot.name).await?;
            }
            let root = FsPath::root();
            for entry in client.list_all(&root).await? {
                client.delete_all(&root.join(&entry.name)?).await?;
            }
            let trash = client.trash_all().await?;
            let removed: Vec<_> = trash.entries.iter().map(|entry| entry.id).collect();
            client.empty_trash(&removed).await?;
            Ok(())
        })
    }
}

/// Stops the clusters that have been idle for longer than [`IDLE_MAX`].
pub(super) fn stop_unused() {
    let mut idle = IDLE.lock();
    let count = idle.partition_point(|(since, _)| since.elapsed() > IDLE_MAX);
    let unused: Vec<_> = idle.drain(..count).collect();
    // Other tests need not wait for the servers to end.
    drop(idle);
    drop(unused);
}

/// Starts one from a thread that lives as long as this process: servers end with the thread that started them.
fn start() -> Cluster {
    let (sender, started) = mpsc::channel();
    std::thread::spawn(move || {
        if sender.send(Cluster::plan().masters(1).start()).is_ok() {
            loop {
                std::thread::park();
            }
        }
    });
    let cluster: Cluster = started.recv().expect("the thread that starts it says why it does not");
    for dir in [&cluster.dirs.servers, &cluster.dirs.scratch] {
        writeln!(CLEANER.lock(), "{}", dir.path().display()).expect("the cleaner waits for directories");
    }
    cluster
}

impl Deref for Borrowed {
    type Target = Cluster;

    fn deref(&self) -> &Cluster {
        self.0.as_ref().expect("it is there until the drop")
    }
}

impl Drop for Borrowed {
    fn drop(&mut self) {
        // One that a test failed with, or that cannot be emptied, ends here.
        let cluster = self.0.take().filter(|_| !std::thread::panicking());
        if let Some(cluster) = cluster.filter(|cluster| cluster.empty().is_ok()) {
            IDLE.lock().push((Instant::now(), cluster));
        }
    }
}
