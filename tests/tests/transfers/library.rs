//! The procedures of the client library, called as another program would call them.

#![allow(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

use std::fs::{File, Permissions, create_dir_all, read, remove_file, set_permissions, write};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, UNIX_EPOCH};

use gabion_client::procedures::transfer::{self, Act, Transfer};
use gabion_client::procedures::{Control, Event, Filter, Selection, compare, download, restore, snapshot, sync};
use gabion_client::{AttributeChange, Error, ErrorCode, snapshot_path};
use gabion_tests::cluster::{Cluster, fs_path};
use gabion_tests::load::connect;

fn steps(plan: &Transfer) -> Vec<(Act, &str)> {
    plan.steps().map(|step| (step.act, step.name.as_str())).collect()
}

#[test]
fn a_program_syncs_compares_restores_and_downloads_a_tree() {
    let cluster = Cluster::plan().masters(1).start();
    let (local, copy, remote) = (cluster.scratch("tree"), cluster.scratch("copy"), fs_path("/tree"));
    create_dir_all(local.join("d")).unwrap();
    for (name, text) in [("a", "one"), ("d/b", "three"), ("d/c.tmp", "excluded")] {
        write(local.join(name), text).unwrap();
    }
    let client = cluster.runtime().block_on(connect(&cluster.access()));
    let program = async move {
        let done = Arc::new(AtomicU64::new(0));
        let counter = Arc::clone(&done);
        let control = Control::new().on_event(move |event| {
            if let Event::FileAdvanced { bytes, .. } = event {
                counter.fetch_add(bytes, Ordering::Relaxed);
            }
        });
        let selection = Selection::default().filter(Filter::default().exclude("*.tmp")?);
        let options = sync::Options::default().delete(true).selection(selection);
        let plan = sync::plan(&client, sync::Direction::Up, &local, &remote, &options, &control).await?;
        assert_eq!(
            steps(&plan),
            [(Act::Make, ""), (Act::Make, "d"), (Act::Copy, "a"), (Act::Copy, "d/b")]
        );
        assert!(
            client.stat(&remote).await.unwrap_err().is_not_found(),
            "planning changes nothing"
        );
        let report = plan.apply(&control).await?;
        assert_eq!((report.files.len(), done.load(Ordering::Relaxed)), (2, 8));
        report.outcome.into_result()?;

        let comparison = compare::trees(&client, &local, &remote, &compare::Options::default(), &control).await?;
        let findings = Vec::from_iter(
            comparison
                .findings
                .iter()
                .map(|found| (found.name.as_str(), found.difference)),
        );
        assert_eq!(findings, [("d/c.tmp", compare::Difference::OnlyLocal)]);

        client.create_snapshot(&remote, "first").await?;
        write(local.join("a"), "two").unwrap();
        remove_file(local.join("d/b")).unwrap();
        let plan = sync::plan(&client, sync::Direction::Up, &local, &remote, &options, &control).await?;
        assert_eq!(steps(&plan), [(Act::Copy, "a"), (Act::Remove, "d/b")]);
        let cancelled = Control::new();
        cancelled.cancel();
        let error = plan.apply(&cancelled).await?.outcome.into_result().unwrap_err();
        assert_eq!(error.code(), ErrorCode::Interrupted);
        let plan = sync::plan(&client, sync::Direction::Up, &local, &remote, &options, &control).await?;
        assert_eq!(steps(&plan).len(), 2, "the cancelled sync has changed nothing");
        plan.apply(&control).await?.outcome.into_result()?;

        let (first, mut changes) = (snapshot_path(&remote, "first")?, Vec::new());
        let collect = |found: snapshot::Difference| {
            changes.extend(found.entry.is_file().then_some((found.change, found.name)));
            Ok::<_, Error>(())
        };
        snapshot::diff(&client, &first, &remote, &control, collect).await?;
        let expected = [(snapshot::Change::Modified, "a"), (snapshot::Change::Removed, "d/b")];
        assert_eq!(changes, expected.map(|(change, name)| (change, name.to_owned())));
        let source = restore::Source::Snapshot {
            path: remote.clone(),
            name: "first".to_owned(),
        };
        let restore = restore::plan(&client, &source, &Default::default(), &control).await?;
        restore.apply(&control).await?.outcome.into_result()?;

        let sources = [remote.into(), fs_path("/absent").into()];
        let options = transfer::Options::default().recursive(true).jobs(2);
        let plan = download::plan(&client, &sources, &copy, &options, &control).await?;
        let outcome = plan.apply(&control).await?.outcome;
        assert_eq!((outcome.succeeded, outcome.failures.len()), (2, 1));
        assert!(outcome.into_result().unwrap_err().is_not_found());
        assert_eq!(read(copy.join("tree/a")).unwrap(), b"one");
        assert_eq!(read(copy.join("tree/d/b")).unwrap(), b"three");
        Ok::<_, Error>(())
    };
    // A task of its own needs a future that is `Send`.
    let task = cluster.runtime().spawn(Box::pin(program));
    cluster.runtime().block_on(task).unwrap().unwrap();
}

#[test]
fn a_file_that_changes_after_the_listing_does_not_get_its_old_metadata() {
    let cluster = Cluster::plan().masters(1).start();
    let (local, copy, remote) = (cluster.scratch("tree"), cluster.scratch("copy"), fs_path("/tree"));
    let (source, stored) = (local.join("f"), fs_path("/tree/f"));
    create_dir_all(&local).unwrap();
    write(&source, "public").unwrap();
    set_permissions(&source, Permissions::from_mode(0o644)).unwrap();
    let listed = source.metadata().unwrap();
    let client = cluster.runtime().block_on(connect(&cluster.access()));
    let program = async move {
        let (options, control) = (sync::Options::default().preserve(true), Control::new());
        let plan = sync::plan(&client, sync::Direction::Up, &local, &remote, &options, &control).await?;
        write(&source, "secret").unwrap();
        let time = UNIX_EPOCH + Duration::from_secs(7);
        File::open(&source).unwrap().set_modified(time).unwrap();
        // The kernel's clock for change times advances only every few milliseconds.
        let changed = |found: &std::fs::Metadata| (found.ctime(), found.ctime_nsec());
        loop {
            set_permissions(&source, Permissions::from_mode(0o600)).unwrap();
            if changed(&source.metadata().unwrap()) != changed(&listed) {
                break;
            }
        }
        plan.apply(&control).await?.outcome.into_result()?;
        let entry = client.stat(&stored).await?;
        assert_eq!((entry.mode, entry.modified_ms), (0o600, 7000));

        let options = transfer::Options::default().preserve(true);
        let plan = download::plan(&client, &[stored.clone().into()], &copy, &options, &control).await?;
        client.set_attributes(&stored, None, Some(9000)).await?;
        let warnings = plan.apply(&control).await?.warnings;
        assert!(warnings.concat().contains("has changed"), "{warnings:?}");
        assert_eq!(copy.metadata().unwrap().mtime(), 9);

        remove_file(&copy).unwrap();
        let plan = download::plan(&client, &[stored.clone().into()], &copy, &options, &control).await?;
        let (owner, group) = (None, Some("another-group".to_owned()));
        client
            .change_attributes(&stored, AttributeChange::Owner { owner, group })
            .await?;
        let warnings = plan.apply(&control).await?.warnings;
        assert!(warnings.concat().contains("has changed"), "{warnings:?}");
        Ok::<_, Error>(())
    };
    cluster.runtime().block_on(Box::pin(program)).unwrap();
}
