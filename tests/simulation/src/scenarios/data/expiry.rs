//! Write leases and the trash expire by the cluster's own clock, whichever master leads.

use std::time::Duration;

use gabion_client::{ErrorCode, MasterId, TrashRef};
use gabion_protocol::messages::master::Health;
use gabion_simulated_kernel::Host;
use tokio::time::{Instant, sleep};

use super::steps::*;
use crate::data::content::{KIB, MIB};
use crate::data::replicas::Rows;
use crate::workload::{is_accepted, path};
use crate::{cluster, run};

/// How long a write lease lasts, and how often its client renews it.
const LEASE: Duration = Duration::from_secs(15);
const RENEWAL: Duration = Duration::from_secs(5);
/// The bytes that a writer without the lease appends.
const INTRUSION: &[u8] = b"another writer";

async fn can_intrude(file: &File) -> bool {
    let appended = file.open().await.append(INTRUSION).await;
    is_accepted(appended, ErrorCode::Conflict).expect("only the lease refuses an append")
}

/// Appends the bytes 0, 1, 2 and so on to the host's own file, until its lease is lost.
async fn write_exclusively() {
    let name = format!("/{}", Host::current());
    let file = connect(|_| ())
        .await
        .open_exclusive(&path(&name))
        .await
        .expect("the file has no writer");
    for byte in 0..=u8::MAX {
        if let failed @ Err(_) = file.append(vec![byte]).await {
            assert_fails(failed, 4, &[&name, "the write lease expired", "not renewed in time"]);
            return;
        }
        sleep(Duration::from_secs(2)).await;
    }
    panic!("the lease was never lost");
}

/// Asserts that the owners keep writing for most of a lease period, and that no other client can write.
async fn assert_leased(files: &[File]) {
    let end = Instant::now() + LEASE * 2 / 3;
    while Instant::now() < end {
        for file in files {
            let before = file.entry().await.length;
            run::until("the owner writes", DEADLINE, async || {
                file.entry().await.length > before
            })
            .await;
            assert!(!can_intrude(file).await, "{} has lost its lease", file.path);
        }
    }
}

/// One writer is killed. The second hangs until another client has written, and the third only until its lease has expired.
pub(super) async fn a_write_lease_lasts_only_while_it_is_renewed() {
    form::<3>(&[SLOW_HEARTBEAT]).await;
    let (names, mut files) = (["killed", "overtaken", "late"], Vec::new());
    for name in names {
        files.push(File::upload(&format!("/{name}"), 0).await);
    }
    let [killed, hung @ ..] = names.map(|name| cluster::add_client(name, write_exclusively));
    assert_leased(&files).await;
    crash_leader().await;
    assert_leased(&files).await;

    cluster::retire(killed);
    hung.into_iter().for_each(Host::hang);
    for (pause, has_expired) in [(LEASE - RENEWAL * 3 / 2, false), (2 * RENEWAL, true)] {
        sleep(pause).await;
        for file in &files[..2] {
            assert_eq!(can_intrude(file).await, has_expired, "{}", file.path);
        }
    }
    for (file, end) in files.iter_mut().zip([INTRUSION, INTRUSION, b""]) {
        let own = file.entry().await.length as usize - end.len();
        file.bytes = (0..own as u8).chain(end.iter().copied()).collect();
    }
    for writer in hung {
        writer.resume();
        cluster::finished(writer).await;
    }
    assert_intact(&files).await;
    let next = cluster::admin()
        .open_exclusive(&files[2].path)
        .await
        .expect("the lease is free");
    next.append("!").await.expect("the new lease is valid");
    assert_clean().await;
}

/// Keys, sessions and links expire by that clock too, so its error must not outlast a correction.
pub(super) async fn a_client_follows_the_clock_of_the_leader_when_it_is_corrected() {
    const DAY_MS: i64 = 86_400_000;
    form::<3>(&[]).await;
    let client = connect(|_| ()).await;
    for days in [40, -40, 0] {
        for master in ["m1", "m2", "m3"] {
            cluster::host(master).shift_wall_clock(days * DAY_MS);
        }
        run::until(
            "the client knows the leader's time",
            Duration::from_secs(30),
            async || client.trash_all().await.is_ok() && (client.clocks().lead_ms() - days * DAY_MS).abs() < 1000,
        )
        .await;
    }
}

/// One master's wall clock is a year ahead, and another's is a year behind.
pub(super) async fn leaders_with_wrong_clocks_expire_nothing() {
    const YEAR_MS: i64 = 366 * 86_400_000;
    let servers = form::<3>(&[]).await;
    cluster::host("m1").shift_wall_clock(YEAR_MS);
    cluster::host("m2").shift_wall_clock(-YEAR_MS);
    let (client, owner) = (cluster::admin(), connect(|_| ()).await);
    let mut files = vec![File::upload("/large", MIB).await];
    let (removed, mut leased) = (File::upload("/removed", KIB).await, File::upload("/leased", 0).await);
    client.move_to_trash(&removed.path).await.expect("the file exists");
    let lease = owner
        .open_exclusive(&leased.path)
        .await
        .expect("the file has no writer");
    let trash = async || client.trash_all().await.expect("the masters answer");
    let (placed, mut before) = (Rows::read().await.chunks, trash().await);

    for id in [1, 2, 1, 3] {
        let began = Instant::now();
        operator()
            .transfer_leader(Some(MasterId(id)))
            .await
            .expect("the master is healthy");
        sleep(Duration::from_secs(4)).await;
        assert_eq!(cluster::leader().map(cluster::number), Some(id));
        let after = trash().await;
        // The cluster's clock advances in ticks of a second.
        let plausible = before.now.plus(2_000)..=before.now.plus(began.elapsed().as_millis() as u64 + 2_000);
        assert!(
            plausible.contains(&after.now),
            "m{id} shows {:?}, not {plausible:?}",
            after.now
        );
        assert_eq!(after.entries, before.entries);
        before = after;
        assert!(!can_intrude(&leased).await);
        lease.append("mine ").await.expect("the lease is valid");
        files.push(File::upload(&format!("/{}", files.len()), KIB).await);
        assert_intact(&files).await;
        let rows = Rows::read().await;
        assert!(
            placed.iter().all(|(chunk, row)| rows.chunks[chunk] == *row),
            "m{id} has changed replicas"
        );
        for server in servers {
            assert_eq!(server_state(server).await.info.health, Health::Alive);
        }
    }
    client
        .restore(&TrashRef::Path(removed.path.clone()), None)
        .await
        .expect("the file is in the trash");
    leased.bytes = "mine ".repeat(4).into();
    assert_intact(&[removed, leased]).await;
    assert_clean().await;
}
