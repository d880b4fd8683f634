//! Frozen bytes of every variant of every message family. A failure here is a new protocol version, not a re-bless:
//! neighbours one version apart must understand each other.

use crate::error::{ErrorCode, WireError};
use crate::ids::*;
use crate::keys::{Identity, Key, Role, Ticket, hex};
use crate::messages::{Answer, data, decode, encode, master};
use crate::path::FsPath;
use crate::token::{Grant, Mode, Token};
use proptest::prelude::*;

mod admin;
mod batches;
mod envelope;
mod files;
mod masters;
mod mounts;
pub(super) mod samples;
mod security;
mod servers;
mod sessions;

use admin::balance::{balance, balance_ops};
use admin::*;
use files::changes::{change_ops, change_requests, change_responses};
use files::*;
use masters::{admins, master_requests, master_responses, ops, queries, status};
use mounts::*;
use samples::*;
use security::*;
use servers::chunks::{data_requests, data_responses, from_server, to_server};
use servers::conditions::{condition_ops, conditions};
use servers::healing::{
    disk_requests, disk_responses, drained_requests, drained_responses, inventory_requests, inventory_responses,
    repair, scrub_requests, scrub_responses,
};
use servers::*;

/// Every sample as a line, and a check that each survives decoding.
fn lines<T>(family: &str, samples: &[T]) -> Vec<String>
where
    T: serde::Serialize + serde::de::DeserializeOwned + PartialEq + std::fmt::Debug,
{
    samples
        .iter()
        .map(|sample| {
            let bytes = encode(sample);
            assert_eq!(decode::<T>(&bytes).as_ref(), Ok(sample));
            format!("{family} {}", hex(&bytes))
        })
        .collect()
}

/// As [`lines`], for calls in their envelopes.
fn request_lines(calls: &[master::Call]) -> Vec<String> {
    lines(
        "master request",
        &Vec::from_iter(calls.iter().cloned().map(master::Envelope::new)),
    )
}

/// Whether the samples hold every variant from the first to `last`.
fn covers<T: serde::Serialize>(samples: &[T], last: u8) {
    let mut seen: Vec<u8> = samples.iter().map(|sample| encode(sample)[0]).collect();
    seen.sort_unstable();
    seen.dedup();
    assert_eq!(seen, (0..=last).collect::<Vec<_>>(), "a variant has no golden bytes");
}

/// As [`covers`], for an enum whose `retired` variants have no values. It ignores samples of variants after `last`.
fn covers_except<T: serde::Serialize>(samples: &[T], last: u8, retired: &[u8]) {
    for variant in (0..=last).filter(|variant| !retired.contains(variant)) {
        assert!(
            samples.iter().any(|sample| encode(sample)[0] == variant),
            "variant {variant} has no golden bytes"
        );
    }
}

#[test]
fn golden_messages() {
    let later_requests = [
        scrub_requests(),
        inventory_requests(),
        disk_requests(),
        drained_requests(),
    ]
    .concat();
    let all_ops = [
        ops(),
        sharing::ops(),
        resume::ops(),
        change_ops(),
        condition_ops(),
        balance_ops(),
        sharing::snapshot_ops(),
        quotas::quota_ops(),
        links::ops(),
    ];
    covers(&all_ops.concat(), 30);
    covers(&queries(), 7);
    let later_admins = later_requests.into_iter().filter_map(|request| match request {
        master::Call::Admin(admin) => Some(admin),
        _ => None,
    });
    covers_except(
        &[admins(), later_admins.collect(), upgrades::admins()].concat(),
        14,
        &[9],
    );
    covers_except(&master_responses(), 17, &[1, 7]);
    covers(&data_requests(), 4);
    covers(&data_responses(), 4);
    covers(&to_server(), 2);
    covers(&from_server(), 2);
    let mut all = request_lines(&master_requests());
    all.extend(lines("master response", &master_responses()));
    all.extend(lines("data request", &data_requests()));
    all.extend(lines("data response", &data_responses()));
    all.extend(lines("to server", &to_server()));
    all.extend(lines("from server", &from_server()));
    all.extend(lines(
        "answer",
        &[Answer::<master::Response>::Err(WireError::redirect("h:1"))],
    ));
    all.extend(repair());
    all.extend(request_lines(&scrub_requests()));
    all.extend(lines("master response", &scrub_responses()));
    all.extend(lines("op", &sharing::ops()));
    all.extend(lines("master response", &sharing::responses()));
    all.extend(resume::resume());
    all.extend(resume::attributes());
    all.extend(request_lines(&change_requests()));
    all.extend(lines("master response", &change_responses()));
    all.extend(conditions());
    all.extend(request_lines(&inventory_requests()));
    all.extend(lines("master response", &inventory_responses()));
    all.extend(request_lines(&disk_requests()));
    all.extend(lines("master response", &disk_responses()));
    all.extend(balance());
    all.extend(lines("op", &sharing::snapshot_ops()));
    all.extend(lines("query", &sharing::snapshot_queries()));
    all.extend(lines("master response", &sharing::snapshot_responses()));
    all.extend(request_lines(&drained_requests()));
    all.extend(lines("master response", &drained_responses()));
    all.extend(quotas::quotas());
    all.extend(lines("op", &links::ops()));
    all.extend(lines("query", &links::queries()));
    all.extend(lines("master response", &links::responses()));
    all.extend(merges::merges());
    all.extend(lines("query", &links::place_queries()));
    all.extend(lines("master response", &links::place_responses()));
    all.extend(records::records());
    all.extend(upgrades::upgrades());
    all.extend(options::options());
    all.extend(reclaim::reclaim());
    all.extend(holes::holes());
    all.extend(links::attributes());
    all.extend(batches::batches());
    all.extend(edits::edits());
    all.extend(edits::metadata());
    all.extend(key_listing::key_listing());
    all.extend(health::health());
    all.extend(upgrades::programs());
    all.extend(sessions::timed());
    all.extend(salvage::salvage());
    all.extend(recovery::recovery());
    all.extend(settings::settings());
    all.extend(addresses::addresses());
    all.extend(salvage::hints());
    all.extend(access::access());
    all.extend(tls::tls());
    all.extend(roots::roots());
    all.extend(locks::locks());
    all.extend(posix::posix());
    all.extend(posix::atomic_calls());
    all.extend(erasure::erasure());
    all.extend(large_fleets::large_fleets());
    all.extend(write_back::write_back());
    all.extend(schedules::schedules());
    all.extend(envelope::envelope());
    all.extend(leases::leases());
    all.extend(mirrors::mirrors());
    all.extend(versions::versions());
    all.extend(channel::channel());
    all.extend(write_back::snapshots());
    all.extend(mirrors::recovery());
    all.extend(mirrors::takeover());
    all.extend(batches::opens());
    let frozen: Vec<&str> = include_str!("../golden/messages.txt").lines().collect();
    for (now, frozen) in all.iter().zip(&frozen) {
        assert_eq!(now, frozen);
    }
    assert_eq!(
        all.len(),
        frozen.len(),
        "append the new lines:\n{}",
        all[frozen.len().min(all.len())..].join("\n")
    );
}

proptest! {
    /// Bytes from anyone give a message or an error, never a panic; a declared length alone allocates nothing.
    #[test]
    fn any_bytes_decode_or_fail(bytes in proptest::collection::vec(any::<u8>(), 0..300)) {
        let _ = decode::<master::Envelope>(&bytes);
        let _ = decode::<Answer<master::Response>>(&bytes);
        let _ = decode::<data::Request>(&bytes);
        let _ = decode::<Answer<data::Response>>(&bytes);
        let _ = decode::<data::ToServer>(&bytes);
        let _ = decode::<data::FromServer>(&bytes);
    }

    /// The same for messages that are almost right.
    #[test]
    fn one_changed_byte_decodes_or_fails(which in 0usize..64, at in any::<prop::sample::Index>(), to: u8) {
        let samples = master_requests();
        let mut bytes = encode(&master::Envelope::new(&samples[which % samples.len()]));
        let at = at.index(bytes.len());
        bytes[at] = to;
        let _ = decode::<master::Envelope>(&bytes);
    }
}
