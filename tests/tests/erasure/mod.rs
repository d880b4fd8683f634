//! Erasure coding: chunks are replaced by stripes, read through proxies, rebuilt and decoded again.
//!
//! What must never happen: replicas are dropped in favour of a stripe that is incomplete or wrong, a file survives fewer lost
//! servers or racks than it did before, a read returns wrong bytes, or a read fails although enough shards are left.

#![allow(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

mod arithmetic;
mod clients;
mod files;
mod repair;
mod salvage;

use std::collections::BTreeSet;

use gabion_protocol::ChunkId;
use gabion_tests::command::Outcome;
use gabion_tests::files::assert_right;
use gabion_tests::{Cluster, DEADLINE, MIB, Plan, content, until};
use serde_json::Value;

/// The path and content of a file.
type File = (String, Vec<u8>);

/// A length that yields three data shards, the last of which ends in the middle of a block.
const THREE_SHARDS: u64 = 3 * MIB - 70_001;

/// Returns the plan of a cluster with one master.
fn plan(chunkservers: u64) -> Plan {
    Cluster::plan().masters(1).chunkservers(chunkservers)
}

/// Runs `gabion` as an operator. The words of `line` are separated by spaces.
fn run(cluster: &Cluster, line: &str) -> Outcome {
    cluster.operator().args(line.split(' ')).run()
}

/// Uploads a file of `length` bytes with these further options.
fn upload_with(cluster: &Cluster, path: &str, length: u64, options: &[&str]) -> File {
    let bytes = content::bytes(crc32fast::hash(path.as_bytes()).into(), length);
    let upload = cluster
        .gabion()
        .args(["upload", "--parents"])
        .args(options)
        .args(["-", path]);
    cluster.assert_stored(upload.run_with(&bytes));
    (path.to_owned(), bytes)
}

fn upload(cluster: &Cluster, path: &str, length: u64) -> File {
    upload_with(cluster, path, length, &[])
}

/// Returns the bytes below `path` that `gabion ec status` counts as `state`.
fn bytes_in(cluster: &Cluster, path: &str, state: &str) -> u64 {
    let status = run(cluster, &format!("ec status {path} -o json")).ok().json();
    status["bytes"][state].as_u64().unwrap()
}

/// Has the files below `directory` encoded at once.
fn set_policy(cluster: &Cluster, directory: &str, scheme: &str) {
    run(cluster, &format!("ec set {directory} --scheme {scheme} --after 0s")).ok();
}

/// Waits until all of `files` are encoded.
#[track_caller]
fn await_encoded(cluster: &Cluster, files: &[File]) {
    for (path, bytes) in files {
        until(&format!("{path} is encoded"), DEADLINE, || {
            (bytes_in(cluster, path, "encoded") == bytes.len() as u64).then_some(())
        });
    }
}

/// Waits until nothing of `path` has a stripe.
#[track_caller]
fn await_decoded(cluster: &Cluster, path: &str) {
    until(&format!("{path} is decoded"), DEADLINE, || {
        let bytes = &run(cluster, &format!("ec status {path} -o json")).ok().json()["bytes"];
        (bytes["encoded"] == 0 && bytes["decoding"] == 0).then_some(())
    });
}

/// Waits until the chunkservers hold exactly `count` chunks and shards. Only then is it certain that no replica serves a read.
#[track_caller]
fn await_stored(cluster: &Cluster, count: usize) {
    until(&format!("{count} chunks and shards are stored"), DEADLINE, || {
        (cluster.chunks_held() == count as u64).then_some(())
    });
}

/// A chunk or shard, as `gabion chunks` shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Stored {
    id: ChunkId,
    /// The chunkservers that have a healthy replica.
    servers: Vec<String>,
}

/// Returns the chunks and shards of a file. The shards of each stripe are in the order of their indexes.
fn stored(cluster: &Cluster, path: &str) -> Vec<Stored> {
    let listed = run(cluster, &format!("chunks {path} -o json")).ok().json();
    let one = |chunk: &Value| {
        let healthy = chunk["copies"]
            .as_array()
            .unwrap()
            .iter()
            .filter(|copy| copy["healthy"] == true);
        Stored {
            id: chunk["chunk"].as_str().unwrap().parse().unwrap(),
            servers: healthy.map(|copy| copy["name"].as_str().unwrap().to_owned()).collect(),
        }
    };
    listed["files"][0]["chunks"]
        .as_array()
        .unwrap()
        .iter()
        .map(one)
        .collect()
}

/// Returns the chunkserver of each shard of a file.
fn servers(cluster: &Cluster, path: &str) -> Vec<String> {
    stored(cluster, path)
        .into_iter()
        .map(|shard| shard.servers[0].clone())
        .collect()
}

/// Waits until each stripe of `files`, which has `width` shards, lies on as many different servers, none of which is in `avoided`.
#[track_caller]
fn await_spread(cluster: &Cluster, files: &[File], width: usize, avoided: &[&str]) {
    let is_spread = |stripe: &[Stored]| {
        let servers = stripe.iter().flat_map(|shard| &shard.servers);
        let servers: BTreeSet<_> = servers.filter(|name| !avoided.contains(&name.as_str())).collect();
        stripe.iter().all(|shard| shard.servers.len() == 1) && servers.len() == width
    };
    for (path, _) in files {
        until(&format!("each shard of {path} has its own server"), DEADLINE, || {
            stored(cluster, path).chunks(width).all(is_spread).then_some(())
        });
    }
}

/// Destroys chunkservers with their disks, and compares every byte of `files`.
#[track_caller]
fn assert_survives(cluster: &mut Cluster, destroyed: &[String], files: &[File]) {
    for name in destroyed {
        cluster.kill(name);
        std::fs::remove_dir_all(&cluster.node(name).dir).unwrap();
    }
    assert_right(cluster, files);
}

/// Asserts that every replica and shard is intact, and that every data shard can be decoded from the others.
#[track_caller]
fn assert_sound(cluster: &Cluster) {
    cluster.assert_masters_agree();
    cluster.verify().args(["replicas", "--decode"]).run().ok();
}
