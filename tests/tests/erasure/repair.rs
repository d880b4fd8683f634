//! Chunkservers, disks and racks are lost, and stripes are read and made whole again.

use gabion_tests::{Detect, damage, scaled};

use super::*;

/// Uploads and encodes files of one stripe each, which has `width` shards.
fn encoded(cluster: &Cluster, count: usize, (scheme, width): (&str, usize), length: u64) -> Vec<File> {
    let files: Vec<_> = (0..count)
        .map(|number| upload(cluster, &format!("/cold/{number}"), length))
        .collect();
    set_policy(cluster, "/cold", scheme);
    await_encoded(cluster, &files);
    await_stored(cluster, count * width);
    files
}

#[test]
fn with_one_server_too_many_lost_reads_fail_until_it_returns() {
    let mut cluster = plan(5).short_timeouts(Detect::Chunkservers).start();
    let files = encoded(&cluster, 1, ("3+2", 5), THREE_SHARDS);
    let holders = servers(&cluster, "/cold/0");
    holders[1..4].iter().for_each(|name| cluster.kill(name));
    cluster.await_finding("CHUNKS_MISSING", 7);
    let failed = run(&cluster, "cat /cold/0 --wait 2s");
    assert!(failed.code() != 0 && files[0].1.starts_with(&failed.stdout), "{failed}");

    let waiting = cluster.gabion().args(["cat", "/cold/0", "--wait", "2m"]).start();
    cluster.start(&holders[3]);
    assert!(waiting.wait().ok().stdout == files[0].1);
    cluster.await_no_finding("CHUNKS_MISSING");
    // Repair doubles up on the three servers, and spreads the shards again when the others return.
    cluster.await_finding("STRIPES_CROWDED", 8);
    cluster.start_all();
    await_spread(&cluster, &files, 5, &[]);
    await_stored(&cluster, 5);
    cluster.await_no_finding("STRIPES_CROWDED");
    assert_sound(&cluster);
}

#[test]
fn damaged_shards_are_read_around_and_replaced() {
    let mut cluster = plan(5).start();
    let files = encoded(&cluster, 1, ("3+2", 5), THREE_SHARDS);
    let shards = stored(&cluster, "/cold/0");
    let flip =
        |shard: &Stored, offset| damage::flip_bit(&cluster.chunk_file(&shard.servers[0], shard.id).unwrap(), offset);
    let await_sound = || {
        until("every shard is intact", DEADLINE, || {
            (cluster.verify().args(["replicas", "--decode"]).run().code() == 0).then_some(())
        });
    };
    // The second bit is in the footer that a proxy reads first.
    flip(&shards[0], 100_000);
    flip(&shards[3], MIB + 40);
    assert_right(&cluster, &files);
    await_sound();
    await_spread(&cluster, &files, 5, &[]);

    // No read ever touches parity while the data is intact, so the scrub has to find this.
    flip(&stored(&cluster, "/cold/0")[4], 5);
    run(&cluster, "admin scrub start /cold").fails(7, &["1 damaged"]);
    await_sound();
    await_spread(&cluster, &files, 5, &[]);
    let lost = servers(&cluster, "/cold/0")[1..3].to_vec();
    assert_survives(&mut cluster, &lost, &files);
}

#[test]
fn a_stripe_with_bad_blocks_in_every_shard_is_read_and_rebuilt() {
    const BLOCK: u64 = 64 << 10;
    let cluster = plan(5).start();
    let files = encoded(&cluster, 1, ("2+2", 4), 4 * MIB - 70_001);
    let names = cluster.chunkservers();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    // No server may take a rebuilt shard yet.
    cluster.begin_maintenance(&names);
    // Each block is intact in exactly two shards, and every such pair occurs.
    let pairs = [[0, 1], [0, 2], [0, 3], [1, 2], [1, 3], [2, 3]];
    let shards = stored(&cluster, "/cold/0");
    for (block, pair) in (0..15).zip(pairs.iter().cycle()) {
        for shard in pair.map(|index| &shards[index]) {
            damage::flip_bit(
                &cluster.chunk_file(&shard.servers[0], shard.id).unwrap(),
                block * BLOCK + 9,
            );
        }
    }
    assert_right(&cluster, &files);
    assert_eq!(cluster.verify().arg("replicas").run().code(), 7);
    until("all four shards are quarantined", DEADLINE, || {
        (cluster.await_finding("REPLICAS_DAMAGED", 7)["count"] == 4).then_some(())
    });
    assert_right(&cluster, &files);
    cluster.end_maintenance(&names);
    cluster.await_no_finding("REPLICAS_DAMAGED");
    await_spread(&cluster, &files, 4, &[]);
    await_stored(&cluster, 4);
    assert_sound(&cluster);
}

#[test]
fn maintenance_never_takes_more_shards_away_than_the_stripe_can_lose() {
    let mut cluster = plan(4).start();
    let files = encoded(&cluster, 1, ("2+2", 4), 2 * MIB);
    let begin = |name: &String| {
        let line = ["admin", "server", "maintenance", name, "--for", "1h", "--apply"];
        cluster.operator().args(line).start()
    };
    // All four ask at the same moment, and all keep running.
    let names = cluster.chunkservers();
    let asking: Vec<_> = names.iter().map(begin).collect();
    let outcomes = names.iter().zip(asking).map(|(name, asked)| (name, asked.wait()));
    let (allowed, refused): (Vec<_>, Vec<_>) = outcomes.partition(|(_, outcome)| outcome.code() == 0);
    assert_eq!(allowed.len(), 2);
    for (name, outcome) in refused {
        assert!(outcome.stderr.contains("in maintenance count as down"), "{outcome}");
        assert_eq!(
            run(&cluster, &format!("admin server show {name} -o json")).ok().json()["last"],
            1
        );
    }
    allowed.iter().for_each(|(name, _)| cluster.kill(name));
    assert_right(&cluster, &files);
}

#[test]
fn a_drain_beside_a_failed_disk_and_balancing_keeps_each_shard_on_its_own_server() {
    let mut cluster = plan(6).master_tables("[balance]\nthreshold = 1").prepare();
    for name in ["m1", "c1", "c2", "c3", "c4", "c5"] {
        cluster.start(name);
    }
    cluster.wait_ready();
    let files = encoded(&cluster, scaled(3, 30), ("3+2", 5), 3 * MIB);
    let refused = run(&cluster, "admin server drain c1 --apply");
    assert!(
        refused.code() != 0 && refused.to_string().contains("--force"),
        "{refused}"
    );

    cluster.start("c6");
    cluster.wait_ready();
    let shards = stored(&cluster, "/cold/0");
    let drained = shards.iter().find(|shard| shard.servers[0] == "c1").unwrap();
    damage::flip_bit(&cluster.chunk_file("c1", drained.id).unwrap(), 7);
    // The disk of another server loses all its shards.
    let lost = files.iter().flat_map(|(path, _)| stored(&cluster, path));
    let lost: Vec<_> = lost.filter_map(|shard| cluster.chunk_file("c2", shard.id)).collect();
    cluster.kill("c2");
    lost.iter().for_each(|file| std::fs::remove_file(file).unwrap());
    cluster.start("c2");
    run(&cluster, "admin server drain c1 --apply").ok();
    let _ = run(&cluster, "admin scrub start /cold/0");
    assert_right(&cluster, &files);
    run(&cluster, "admin server drain c1 --wait").ok();
    await_spread(&cluster, &files, 5, &["c1"]);
    assert_sound(&cluster);
    assert_survives(&mut cluster, &["c1", "c2", "c3"].map(str::to_owned), &files);
}

#[test]
fn a_stripe_survives_the_loss_of_a_rack() {
    let mut cluster = plan(7).prepare();
    let racks = ["a", "a", "a", "b", "b", "b", "c"];
    for (name, rack) in cluster.chunkservers().iter().zip(racks) {
        let config = &cluster.node(name).config;
        let text = std::fs::read_to_string(config).unwrap();
        std::fs::write(config, format!("rack = \"{rack}\"\n{text}")).unwrap();
    }
    cluster.start_all();
    cluster.wait_ready();
    run(&cluster, "ec set / --scheme 4+2")
        .fails(5, &["no rack may hold more than 2", "--scheme 3+2", "--ignore-racks"]);
    let files = encoded(&cluster, scaled(4, 30), ("3+2", 5), THREE_SHARDS);
    for (path, _) in &files {
        let holders = servers(&cluster, path);
        assert!(holders.contains(&"c7".to_owned()), "{path} is on {holders:?}");
    }
    run(&cluster, "admin server drain c7 --apply").fails(5, &["would not survive the loss of a rack"]);
    assert_survives(&mut cluster, &["c1", "c2", "c3"].map(str::to_owned), &files);
}
