//! The commands, and what users do with encoded files.

use gabion_tests::cluster::fs_path;
use gabion_tests::load::connect;
use gabion_tests::{KIB, damage, scaled};

use super::*;

#[test]
fn a_tree_is_encoded_and_decoded_again() {
    let mut cluster = plan(7).short_tokens().start();
    let chunk = scaled(4, 64) * MIB;
    let large = [upload_with(
        &cluster,
        "/cold/sub/large",
        2 * chunk,
        &["--chunk-size", &chunk.to_string()],
    )];
    let mut files = large.to_vec();
    files.push(upload(&cluster, "/cold/small", 300 * KIB));
    files.push(upload_with(&cluster, "/cold/precious", 2 * MIB, &["--replicas", "4"]));
    files.push(upload(&cluster, "/hot", 2 * MIB));
    let others = 3 + 4 + 3;

    run(&cluster, "ec set /cold --scheme 6+3").fails(5, &["needs 9 chunkservers", "--scheme 4+2"]);
    run(&cluster, "ec set /cold --scheme 4+1").fails(2, &["parity shards"]);
    cluster.gabion().args(["ec", "set", "/cold"]).run().fails(6, &[]);
    run(&cluster, "ec set /cold").ok();
    assert_eq!(bytes_in(&cluster, "/cold/sub", "recent"), 2 * chunk);
    run(&cluster, "ec set /cold --after 0s").ok();
    await_encoded(&cluster, &large);
    await_stored(&cluster, 12 + others);

    let status = run(&cluster, "ec status -o json").ok().json();
    assert_eq!(status["policies"][0]["scheme"], "4+2");
    let skipped = ["too_small", "many_replicas", "no_policy"].map(|state| status["bytes"][state].as_u64().unwrap());
    assert_eq!(skipped, [300 * KIB, 2 * MIB, 2 * MIB]);
    let shards = stored(&cluster, "/cold/sub/large");
    let size = |shard: &Stored| {
        cluster
            .chunk_file(&shard.servers[0], shard.id)
            .unwrap()
            .metadata()
            .unwrap()
            .len()
    };
    let on_disk: u64 = shards.iter().map(size).sum();
    assert!(on_disk * 100 <= 2 * chunk * 152, "{on_disk} bytes are stored");
    assert_eq!(status["bytes"]["saved"], 6 * chunk - on_disk);
    until("df shows the savings", DEADLINE, || {
        (run(&cluster, "df -o json").ok().json()["erasure_coding"]["saved_bytes"] == 6 * chunk - on_disk).then_some(())
    });
    let shown = run(&cluster, &format!("admin chunk show {}", shards[0].id)).ok().text();
    assert!(
        shown.contains("erasure-coded as 4+2") && shown.contains(&shards[5].id.to_string()),
        "{shown}"
    );
    await_spread(&cluster, &large, 6, &[]);
    assert_right(&cluster, &files);
    assert_sound(&cluster);

    run(&cluster, "ec decode -R /cold").fails(4, &["gabion ec clear"]);
    run(&cluster, "ec clear /cold").ok();
    assert!(run(&cluster, "ec decode /cold").code() != 0, "a directory needs -R");
    run(&cluster, "ec decode -R /cold").ok();
    await_decoded(&cluster, "/cold");
    await_stored(&cluster, 6 + others);
    assert_sound(&cluster);
    let holders = stored(&cluster, "/cold/sub/large").remove(0).servers;
    assert_survives(&mut cluster, &holders[..2], &files);
}

#[test]
fn snapshots_copies_edits_and_the_trash_keep_their_bytes() {
    let mut cluster = plan(5).start();
    let original = upload(&cluster, "/cold/file", THREE_SHARDS);
    run(&cluster, "snapshot create /cold@before").ok();
    set_policy(&cluster, "/cold", "3+2");
    await_encoded(&cluster, std::slice::from_ref(&original));
    await_stored(&cluster, 5);
    run(&cluster, "ec decode -R /cold/.snapshot/before").fails(4, &["gabion ec clear"]);
    run(&cluster, "ec clear /cold").ok();
    let lost = servers(&cluster, "/cold/file")[..2].to_vec();
    for line in ["cp /cold/file /copy", "cp /cold/file /removed", "rm /removed"] {
        run(&cluster, line).ok();
    }

    let mut edited = original.1.clone();
    cluster.runtime().block_on(async {
        let file = connect(&cluster.access())
            .await
            .open_file(&fs_path("/cold/file"))
            .await
            .unwrap();
        for offset in [MIB - 3, 2 * MIB + 70_000] {
            file.write_at(offset, "across").await.unwrap();
            edited[offset as usize..][..6].copy_from_slice(b"across");
        }
        file.truncate(THREE_SHARDS - 5).await.unwrap();
        edited.truncate(THREE_SHARDS as usize - 5);
    });
    run(&cluster, "trash restore /removed").ok();
    let same = ["/copy", "/removed", "/cold/.snapshot/before/file"].map(|path| (path.to_owned(), original.1.clone()));
    let files = [&same[..], &[("/cold/file".to_owned(), edited)]].concat();
    assert_right(&cluster, &files);
    assert_sound(&cluster);
    assert_survives(&mut cluster, &lost, &files);
}

#[test]
fn an_old_version_is_encoded_and_can_be_restored() {
    let mut cluster = plan(5).start();
    let files = [upload(&cluster, "/cold/file", THREE_SHARDS)];
    for line in ["versions enable /cold", "rm /cold/file"] {
        run(&cluster, line).ok();
    }
    set_policy(&cluster, "/cold", "3+2");
    await_encoded(&cluster, &[("/cold".to_owned(), files[0].1.clone())]);
    await_stored(&cluster, 5);
    assert_sound(&cluster);
    run(&cluster, "versions restore /cold/file").ok();
    let lost = servers(&cluster, "/cold/file")[..2].to_vec();
    assert_survives(&mut cluster, &lost, &files);
}

#[test]
fn more_replicas_decode_a_file_and_removal_leaves_nothing() {
    let cluster = plan(5).short_tokens().start();
    let files = [
        upload(&cluster, "/cold/a", THREE_SHARDS),
        upload(&cluster, "/cold/b", THREE_SHARDS),
    ];
    set_policy(&cluster, "/cold", "3+2");
    await_encoded(&cluster, &files);
    run(&cluster, "setrep 4 /cold/a").ok();
    await_decoded(&cluster, "/cold/a");
    await_stored(&cluster, 4 + 5);
    assert_eq!(stored(&cluster, "/cold/a")[0].servers.len(), 4);
    assert_right(&cluster, &files);

    run(&cluster, "rm -r --now /cold").ok();
    await_stored(&cluster, 0);
    assert_eq!(
        run(&cluster, "ec status -o json").ok().json()["policies"],
        serde_json::json!([])
    );
    assert_sound(&cluster);
}

#[test]
fn a_file_with_many_edits_is_compacted_from_its_shards() {
    let mut cluster = plan(5).start();
    let mut file = upload(&cluster, "/cold/file", THREE_SHARDS);
    set_policy(&cluster, "/cold", "3+2");
    await_encoded(&cluster, std::slice::from_ref(&file));
    await_stored(&cluster, 5);
    run(&cluster, "ec clear /cold").ok();
    let shards = stored(&cluster, "/cold/file");
    cluster.runtime().block_on(async {
        let opened = connect(&cluster.access())
            .await
            .open_file(&fs_path("/cold/file"))
            .await
            .unwrap();
        // A file is compacted once more than half of it has been overwritten.
        let edit = b"edit".repeat(4500);
        for offset in (0..THREE_SHARDS - 18_000).step_by(30_000) {
            opened.write_at(offset, edit.clone()).await.unwrap();
            file.1[offset as usize..][..edit.len()].copy_from_slice(&edit);
        }
    });
    // The compaction has to decode this shard, unless repair is faster.
    damage::flip_bit(
        &cluster.chunk_file(&shards[1].servers[0], shards[1].id).unwrap(),
        200_000,
    );
    await_decoded(&cluster, "/cold/file");
    let holders = stored(&cluster, "/cold/file").remove(0).servers;
    assert_survives(&mut cluster, &holders[..1], &[file]);
}
