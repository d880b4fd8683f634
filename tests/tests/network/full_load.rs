//! A busy, paused or restarted server is not mistaken for a broken network.

use std::time::Instant;

use gabion_client::CreateOptions;
use gabion_tests::cluster::{Access, fs_path};
use gabion_tests::load::{connect, get, put};
use gabion_tests::{Detect, KIB, MIB, content, long, scaled, seconds};

use super::elections::Elections;
use super::site::Site;
use crate::common::check_during;

/// Writes, reads and deletes a file without a pause until `end`.
async fn churn(access: Access, number: u64, length: u64, end: Instant) {
    let client = connect(&access).await;
    let (path, bytes) = (format!("/load{number}"), content::bytes(number, length));
    loop {
        put(&client, &path, &bytes, CreateOptions::default()).await.unwrap();
        assert!(get(&client, &path).await.unwrap() == bytes, "{path} has wrong bytes");
        client.delete(&fs_path(&path)).await.unwrap();
        if Instant::now() >= end {
            return;
        }
    }
}

/// At full size, this takes ten minutes with the product's own timeouts, and `ops/test` runs no other test beside it.
#[test]
fn full_load_causes_no_election_and_no_finding() {
    // Short tokens let deleted chunks leave the disk before it fills up.
    let mut plan = Site::plan().master_tables(scaled("", "timing.token = \"5s\""));
    if long() {
        plan = plan.short_timeouts(Detect::Leader).short_timeouts(Detect::Stalls);
    }
    let Some(mut site) = Site::start(plan) else {
        return;
    };
    let (term, end) = (site.cluster.status().term, Instant::now() + seconds(scaled(1, 600)));
    let elections = Elections::from_now(&site.cluster);
    let check = |site: &Site| {
        elections.assert_at_most(0, &site.cluster);
        site.assert_network_is_healthy();
        // At full size, no other test can be blamed for a stall.
        if long() {
            assert_eq!((site.cluster.status().term, site.blamed()), (term, Ok(Vec::new())));
        }
    };
    let workers = Vec::from_iter((0..scaled(4, 32)).map(|number| {
        let length = if number < 2 { scaled(4, 32) * MIB } else { 4 * KIB };
        let work = churn(site.cluster.access(), number, length, end);
        site.cluster.runtime().spawn(work)
    }));
    while !workers.iter().all(|worker| worker.is_finished()) {
        site.work();
        check(&site);
        std::thread::sleep(seconds(1));
    }
    for worker in workers {
        site.cluster.runtime().block_on(worker).unwrap();
    }
    site.assert_recovers();
    check(&site);
}

#[test]
fn restarts_and_pauses_cause_no_finding_about_the_network() {
    let Some(mut site) = Site::start(Site::plan()) else {
        return;
    };
    let watch = |site: &Site| {
        check_during(&site.cluster, seconds(4), || {
            site.assert_network_is_healthy();
            std::thread::sleep(seconds(1));
        });
    };
    let servers = [site.cluster.follower(), "c1".to_owned()];
    servers.iter().for_each(|name| site.cluster.kill(name));
    site.work();
    watch(&site);
    site.cluster.start_all();
    site.cluster.wait_ready();
    watch(&site);
    servers.iter().for_each(|name| site.cluster.pause(name));
    watch(&site);
    servers.iter().for_each(|name| site.cluster.resume(name));
    watch(&site);
}
