//! A directory never holds more than its quota, and the reservations of failed writes are released.

use std::time::Duration;

use gabion_client::{Client, CreateOptions, Error, ErrorCode, FsPath, Role};
use tokio::time::sleep;

use super::steps::{SETTINGS, await_no_reservation, create_limited, list, usage};
use crate::data::content::{self, KIB, MIB};
use crate::run::{self, Phase};
use crate::scenarios::data::steps::{DEADLINE, assert_clean, crash_leader, form};
use crate::scenarios::reports::assert_fails;
use crate::workload::{is_accepted, path};
use crate::{cluster, trace};

const BYTES: u64 = 4 << 20;
const ENTRIES: u64 = 48;
const ACCEPTED: &str = "a racing write was accepted";
const REFUSED: &str = "a racing write was refused";

/// Uploads, appends and moves files into the quota, and removes the oldest ones after a refusal.
async fn write(client: &Client, writer: usize) -> Result<(), Error> {
    let (mut own, outside) = (Vec::<FsPath>::new(), path(&format!("/outside{writer}")));
    for round in (0..).take_while(|_| !run::is_over()) {
        let name = path(&format!("/q/{writer}-{round}"));
        let bytes = content::random([3, 200, 700, 90][round % 4] * KIB);
        let result = match (round % 5, own.last()) {
            (0, Some(last)) => client.open_file(last).await?.append(bytes).await.map(drop),
            (1, _) => {
                content::upload(client, &outside, &bytes, MIB).await?;
                client.move_to(&outside, &name).await.map(|_| own.push(name))
            }
            _ => content::upload(client, &name, &bytes, MIB)
                .await
                .map(|()| own.push(name)),
        };
        if is_accepted(result, ErrorCode::QuotaExceeded)? {
            trace::count(ACCEPTED);
        } else {
            trace::count(REFUSED);
            for old in own.drain(..own.len().min(2)) {
                client.delete(&old).await?;
            }
        }
    }
    Ok(())
}

pub(super) async fn writers_that_race_never_pass_a_quota() {
    form::<4>(SETTINGS).await;
    create_limited(BYTES, ENTRIES).await;
    let writers = Vec::from_iter((0..6).map(|writer| {
        cluster::add_client(&format!("writer{writer}"), move || async move {
            let client = cluster::connect(cluster::client_config(Role::Client, "writer")).await;
            write(&client, writer).await.expect("only the quota refuses a write");
        })
    }));
    let watch = async || {
        let (accepted, refused, mut most) = (trace::counted(ACCEPTED), trace::counted(REFUSED), 0);
        while trace::counted(ACCEPTED) < accepted + 40 || trace::counted(REFUSED) < refused + 20 || most <= BYTES / 2 {
            let usage = usage().await;
            most = most.max(usage.bytes + usage.reserved_bytes);
            assert!(
                most <= BYTES && usage.entries + usage.reserved_entries <= ENTRIES,
                "{usage:?}"
            );
            sleep(Duration::from_millis(5)).await;
        }
    };
    watch().await;
    crash_leader().await;
    watch().await;
    run::enter(Phase::Checks);
    for writer in writers {
        cluster::finished(writer).await;
    }
    await_no_reservation().await;
    let (files, usage, mut bytes) = (list("/q").await, usage().await, 0);
    for file in &files {
        let read = cluster::admin().read(&path(&format!("/q/{}", file.name))).await;
        bytes += read.expect("the file is readable").len() as u64;
    }
    assert_eq!((usage.bytes, usage.entries), (bytes, files.len() as u64));
    assert!(usage.bytes <= BYTES && usage.entries <= ENTRIES, "{usage:?}");
    assert_clean().await;
}

pub(super) async fn the_reservation_of_a_killed_client_is_released() {
    form::<3>(SETTINGS).await;
    create_limited(BYTES, ENTRIES).await;
    let uploader = cluster::add_client("uploader", || async {
        let client = cluster::connect(cluster::client_config(Role::Client, "uploader")).await;
        let mut writer = client
            .create(&path("/q/f"), CreateOptions::default())
            .await
            .expect("the name is free");
        writer
            .write(content::random(5 * MIB / 2))
            .await
            .expect("the quota suffices");
        std::future::pending().await
    });
    run::until("the upload has a reservation", DEADLINE, async || {
        usage().await.reserved_bytes > MIB as u64
    })
    .await;
    let upload =
        async || content::upload(&cluster::admin(), &path("/q/large"), &content::random(7 * MIB / 2), MIB).await;
    assert_fails(
        upload().await,
        9,
        &["quota of /q", "reserved by writes in progress", "gabion quota get"],
    );
    cluster::retire(uploader);
    crash_leader().await;
    await_no_reservation().await;
    assert_eq!(list("/q").await, []);
    upload().await.expect("the quota suffices again");
    assert_clean().await;
}
