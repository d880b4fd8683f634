//! A versioned directory comes back from a snapshot with its history.

#![allow(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

use gabion_client::procedures::restore::{self, Options, Source};
use gabion_client::procedures::{Control, Event};
use gabion_client::versions::{DefaultRetention, Governance, RetentionMode, RetentionPeriod, VersionChange, VersionId};
use gabion_client::{AttributeFilter, ChangeOptions, Client, ErrorCode, Ino, KeyQuery, Precondition};
use gabion_tests::Cluster;
use gabion_tests::cluster::fs_path;
use gabion_tests::load::connect;

/// Returns the path, the id and a description of each version in `/d/v`.
async fn history(client: &Client) -> Vec<(String, VersionId, String)> {
    let query = KeyQuery {
        is_recursive: true,
        limit: 100,
        attributes: AttributeFilter::None.and_versions(),
        ..KeyQuery::default()
    };
    let page = client.list_versions(&fs_path("/d/v"), query).await.unwrap();
    Vec::from_iter(page.versions.into_iter().map(|listed| {
        let found = listed.metadata.unwrap();
        let (info, entry) = (found.version_info().unwrap_or_default(), &found.entry);
        let state = (
            info.created_ms,
            info.is_old,
            info.is_marker,
            info.retention,
            entry.length,
            entry.crc,
        );
        (format!("/d/v/{}", listed.key), info.id(), format!("{state:?}"))
    }))
}

#[test]
fn old_versions_come_back_with_their_ids_and_locks() {
    restore_locked_directory(false);
}

#[test]
fn a_second_run_brings_back_the_default_retention() {
    restore_locked_directory(true);
}

fn restore_locked_directory(is_interrupted: bool) {
    let cluster = Cluster::plan().masters(1).start();
    let run_all = async {
        let mut access = cluster.access();
        access.key_file = cluster.path().join("operator.key");
        let (client, top) = (connect(&access).await, fs_path("/d/v"));
        let names = client.at(Ino::ROOT);
        let put = async |path: &str, length: usize, precondition| {
            client
                .put_if(&fs_path(path), vec![1_u8; length], precondition)
                .await
                .unwrap();
        };
        client.create_dir_all(&fs_path("/d/v/gone")).await.unwrap();
        put("/d/v/f", 1, Precondition::Absent).await;
        let (mode, period) = (RetentionMode::Governance, RetentionPeriod::Days(1));
        for change in [
            VersionChange::Enable,
            VersionChange::ObjectLock(Some(DefaultRetention { mode, period })),
        ] {
            names.update(&top, change.into()).await.unwrap();
        }
        put("/d/v/f", 2, Precondition::Exists).await;
        put("/d/v/f", 3, Precondition::Exists).await;
        put("/d/v/gone/g", 4, Precondition::Absent).await;
        client.move_all_to_trash(&fs_path("/d/v/gone")).await.unwrap();
        let before = history(&client).await;
        assert_eq!(before.len(), 5);
        client.create_snapshot(&fs_path("/d"), "s").await.unwrap();

        for (path, id, _) in before.iter().rev() {
            let (path, options) = (fs_path(path), ChangeOptions::default());
            names
                .delete_version(&path, *id, Governance::Bypass, options)
                .await
                .unwrap();
        }
        client.move_all_to_trash(&top).await.unwrap();
        let (path, name, control) = (fs_path("/d"), "s".to_owned(), Control::new());
        let source = Source::Snapshot { path, name };
        if is_interrupted {
            let stopped = Control::new();
            let cancelling = stopped.clone();
            let stopping = stopped.on_event(move |event| {
                if matches!(event, Event::FileAdvanced { .. }) {
                    cancelling.cancel();
                }
            });
            let plan = restore::plan(&client, &source, &Options::default(), &control)
                .await
                .unwrap();
            assert_eq!(plan.apply(&stopping).await.unwrap_err().code(), ErrorCode::Interrupted);
            assert!(client.stat(&top).await.unwrap().is_directory());
        }
        // The last run finds nothing to do.
        for _ in 0..2 {
            let plan = restore::plan(&client, &source, &Options::default(), &control)
                .await
                .unwrap();
            plan.apply(&control).await.unwrap().outcome.into_result().unwrap();
            assert_eq!(history(&client).await, before);
            let found = names.stat(&top, AttributeFilter::All.and_versions()).await.unwrap();
            let retention = found.versioning().unwrap().default_retention;
            assert_eq!(retention, Some(DefaultRetention { mode, period }));
            assert_eq!(found.attribute("restore.unfinished"), None);
        }
    };
    cluster.runtime().block_on(Box::pin(run_all));
    cluster.assert_clean();
}
