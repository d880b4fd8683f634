//! Several hosts append small records to one file at the same moments, so that clients and chunkservers batch them.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use gabion_client::{Client, CreateOptions, Error, File};
use gabion_protocol::ErrorCode;
use gabion_simulated_kernel as kernel;
use parking_lot::Mutex;

use super::{content, progress};
use crate::{cluster, run, workload};

pub(crate) const PATH: &str = "/data/records";
/// All hosts begin their appends at multiples of this time.
const BEAT_MS: u64 = 500;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Outcome {
    Unknown,
    Refused,
    /// Its writer was given this offset, or a reader has found it there.
    At(u64),
}

/// Each record with its outcome. A record begins with its index in this list.
static RECORDS: Mutex<Vec<(Bytes, Outcome)>> = Mutex::new(Vec::new());

pub(crate) async fn prepare() {
    let options = CreateOptions::default().parents(true);
    let created = cluster::admin().create_empty(&workload::path(PATH), options).await;
    created.expect("the cluster is healthy");
}

pub(super) async fn run(client: &Client) {
    let mut file = None;
    while !run::is_over() {
        match &file {
            None => file = client.open_file(&workload::path(PATH)).await.ok(),
            Some(_) if fastrand::u8(..40) == 0 => drop(progress::watch("a read", Box::pin(read(client))).await),
            Some(file) => drop(join_all((0..fastrand::u8(..3)).map(|_| append(file, fastrand::usize(..2_000)))).await),
        }
        let since_beat = kernel::now().as_millis() as u64 % BEAT_MS;
        tokio::time::sleep(Duration::from_millis(BEAT_MS - since_beat)).await;
    }
}

pub(crate) async fn check() {
    read(&cluster::admin())
        .await
        .expect("acknowledged records are readable");
}

/// Appends a record with `length` bytes after its index, and notes the outcome for [`check`].
pub(crate) async fn append(file: &File, length: usize) -> Result<u64, Error> {
    let body = content::random(length);
    let (index, record) = {
        let mut records = RECORDS.lock();
        let record = Bytes::from([&(records.len() as u32).to_be_bytes()[..], &body[..]].concat());
        records.push((record.clone(), Outcome::Unknown));
        (records.len() - 1, record)
    };
    let result = progress::watch("a shared append", Box::pin(file.append(record))).await;
    tracing::info!(index, result = ?result.as_ref().map_err(ToString::to_string), "an append of a record ended");
    match &result {
        Ok(offset) => settle(index, Outcome::At(*offset)),
        Err(error) if error.code() == ErrorCode::OutcomeUnknown => {}
        Err(_) => settle(index, Outcome::Refused),
    }
    result
}

/// Records an outcome, which must agree with what the writer and all readers have seen.
fn settle(index: usize, outcome: Outcome) {
    let known = std::mem::replace(&mut RECORDS.lock()[index].1, outcome);
    assert!(
        known == Outcome::Unknown || known == outcome,
        "record {index} has two outcomes: {known:?} and {outcome:?}"
    );
}

/// Reads the file. It must consist of whole records, and contain all that were acknowledged or read before.
async fn read(client: &Client) -> Result<(), Error> {
    let mut missing: BTreeMap<_, _> = RECORDS.lock().iter().map(|(_, outcome)| *outcome).enumerate().collect();
    missing.retain(|_, outcome| matches!(outcome, Outcome::At(_)));
    let bytes = client.read(&workload::path(PATH)).await?;
    let mut offset = 0;
    while offset < bytes.len() {
        let rest = &bytes[offset..];
        let index = rest
            .first_chunk()
            .map_or(usize::MAX, |index| u32::from_be_bytes(*index) as usize);
        let record = RECORDS.lock().get(index).map(|(record, _)| record.clone());
        let Some(record) = record.filter(|record| rest.starts_with(record)) else {
            panic!("the bytes at offset {offset} of {PATH} are not a record");
        };
        settle(index, Outcome::At(offset as u64));
        missing.remove(&index);
        offset += record.len();
    }
    assert!(missing.is_empty(), "acknowledged records are missing: {missing:?}");
    Ok(())
}
