//! A master stops when the leader sends it an entry that it cannot decode.

use super::*;

/// Like [`KeyValue`], but of a release that has deleted the command `old=1`.
struct Newer;

impl Machine for Newer {
    fn apply(&self, batch: &mut Batch<'_>, at: LogAt, command: &[u8]) -> Result<Reply, RowsError> {
        match command {
            b"old=1" => Err(RowsError::Undecodable {
                index: at.index,
                why: "it was deleted".to_owned(),
            }),
            _ => KeyValue.apply(batch, at, command),
        }
    }
}

#[gabion_simulated_kernel::test]
async fn a_new_master_applies_nothing_past_an_entry_that_it_cannot_decode() {
    let mut cluster = Cluster::start(3).await;
    let (old, _) = cluster.propose("old=1").await;
    cluster.propose("later=1").await;

    let node = address(Host::current(), 4);
    let join = async |machine: Arc<dyn Machine>| {
        let listener = TcpListener::bind(&node.raft_address).unwrap();
        let mut options = options(4, cluster.path(4), listener, BTreeMap::new());
        options.machine = machine;
        start(options).await.unwrap()
    };
    let new = join(Arc::new(Newer)).await;
    let leader = cluster.leader().await;
    // The new master stores the entries before it applies them, so the leader may or may not finish adding it.
    let (_, failure) = tokio::join!(
        leader.add_member(4, node.clone(), LEVEL_KNOWN, HANG_TIMEOUT),
        timeout(HANG_TIMEOUT, new.failed())
    );
    let failure = failure.unwrap();
    let names_entry = |message: &str| message.contains(&format!("log entry {old} is not a command"));
    assert!(
        matches!(&failure, Failure::Newer(message) if names_entry(message)),
        "{failure}"
    );
    assert!(new.applied_index() < old);
    new.abort().await;
    drop(new);

    // The others go on, and a release that knows the command finds nothing missing.
    let (last, _) = cluster.propose("last=1").await;
    let repaired = join(Arc::new(KeyValue)).await;
    cluster.running.insert(4, repaired);
    cluster.wait_applied(4, last).await;
    let rows = cluster.running[&4].stale_view().await.scan(&[1], &[2], usize::MAX);
    assert_eq!(rows.unwrap().len(), 3);
    cluster.stop().await;
}
