//! A chunkserver that computes wrongly must not be able to spoil a stripe or a read. The fault is planted in a copy of the real
//! program, by changing its table of coefficients.

use std::path::PathBuf;

use gabion_protocol::erasure::COEFFICIENTS;
use gabion_tests::cluster::fs_path;
use gabion_tests::load::connect;
use gabion_tests::process::read_log;
use gabion_tests::{Detect, KIB};

use super::*;

/// Returns a directory with a chunkserver that has a wrong coefficient for each parity shard.
fn faulty_programs(cluster: &Cluster) -> PathBuf {
    let (directory, original) = (cluster.scratch("faulty"), cluster.program("gabion-chunkserver"));
    let (mut program, table) = (std::fs::read(&original).unwrap(), COEFFICIENTS.as_flattened());
    let at = program
        .windows(table.len())
        .position(|bytes| bytes[0] == table[0] && bytes == table)
        .unwrap();
    for row in 0..COEFFICIENTS.len() {
        program[at + row * COEFFICIENTS[0].len()] ^= 2;
    }
    std::fs::create_dir_all(&directory).unwrap();
    // Another process writes the program. A file that this one has open for writing could be inherited by a child of another test,
    // and could not be executed until that child has started.
    let patched = directory.join("patched");
    std::fs::write(&patched, program).unwrap();
    let install = gabion_tests::command::Tool::new("/usr/bin/install".as_ref()).arg(&patched);
    install.arg(directory.join("gabion-chunkserver")).run().ok();
    directory
}

/// Restarts chunkservers with the program in `directory`, or with the real one.
fn restart(cluster: &mut Cluster, names: &[String], directory: Option<&PathBuf>) {
    cluster.use_programs(directory.map(PathBuf::as_path));
    for name in names {
        cluster.kill(name);
        cluster.start(name);
    }
    cluster.use_programs(None);
}

#[test]
fn a_stripe_with_wrong_parity_is_never_committed() {
    let mut cluster = plan(6).short_tokens().start();
    let faulty = faulty_programs(&cluster);
    restart(&mut cluster, &["c1".to_owned()], Some(&faulty));
    cluster.wait_ready();
    // Parity is computed where the replicas are.
    let files = [cluster.placing_on(&["c1", "c2"], || {
        upload_with(&cluster, "/cold/file", 4 * MIB, &["--replicas", "2"])
    })];
    let replicated = stored(&cluster, "/cold/file");
    set_policy(&cluster, "/cold", "4+2");
    let finding = cluster.await_finding("ENCODING_STUCK", 8).to_string();
    assert!(finding.contains("the parity is incorrect"), "{finding}");
    assert_eq!(stored(&cluster, "/cold/file")[0].id, replicated[0].id);
    assert!(
        ["c1", "c2"]
            .iter()
            .all(|name| cluster.chunk_file(name, replicated[0].id).is_some())
    );

    restart(&mut cluster, &["c1".to_owned()], None);
    await_encoded(&cluster, &files);
    await_stored(&cluster, 6);
    assert_sound(&cluster);
    let lost = servers(&cluster, "/cold/file")[..2].to_vec();
    assert_survives(&mut cluster, &lost, &files);
}

#[test]
fn wrongly_decoded_bytes_are_neither_returned_nor_stored() {
    let mut cluster = plan(6).short_timeouts(Detect::Chunkservers).start();
    let files = [upload(&cluster, "/cold/file", 2 * MIB)];
    set_policy(&cluster, "/cold", "2+2");
    await_encoded(&cluster, &files);
    await_spread(&cluster, &files, 4, &[]);
    let (shards, faulty) = (stored(&cluster, "/cold/file"), faulty_programs(&cluster));
    let lost = [&shards[0], &shards[3]].map(|shard| shard.servers[0].as_str());
    let mut others = cluster.chunkservers();
    others.retain(|name| !lost.contains(&name.as_str()));
    restart(&mut cluster, &others, Some(&faulty));
    cluster.wait_ready();
    lost.iter().for_each(|name| cluster.kill(name));

    let whole = run(&cluster, "cat /cold/file --wait 2s");
    assert!(whole.code() != 0 && whole.stdout.is_empty(), "{whole}");
    cluster.runtime().block_on(async {
        let file = connect(&cluster.access())
            .await
            .open(&fs_path("/cold/file"))
            .await
            .unwrap();
        assert_eq!(
            file.read_at(MIB + 10, KIB).await.unwrap(),
            files[0].1[MIB as usize + 10..][..KIB as usize]
        );
        let decoded = tokio::time::timeout(gabion_tests::seconds(2), file.read_at(70_000, KIB)).await;
        assert!(!matches!(decoded, Ok(Ok(_))), "a range of the lost shard was returned");
    });
    for shard in [&shards[0], &shards[3]] {
        until("a wrong shard is refused", DEADLINE, || {
            let logs: String = others.iter().map(|name| read_log(&cluster.node(name).log)).collect();
            let is_about_it =
                |line: &&str| line.contains("cannot create replica") && line.contains(&shard.id.to_string());
            logs.lines()
                .filter(is_about_it)
                .any(|line| line.contains("checksum"))
                .then_some(())
        });
    }
    let now = stored(&cluster, "/cold/file");
    assert!(now[0].servers.is_empty() && now[3].servers.is_empty(), "{now:?}");

    restart(&mut cluster, &others, None);
    assert_right(&cluster, &files);
}
