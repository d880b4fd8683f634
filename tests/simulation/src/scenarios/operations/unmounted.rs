//! Chunkservers start while their disks are not mounted, or with new disks in the place of dead ones.

use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::time::Duration;

use gabion_client::{Error, Health, ServerId};
use gabion_protocol::health;
use gabion_protocol::messages::master::AdminStateChange;
use gabion_simulated_kernel::Host;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::sleep;

use super::steps::{assert_readable, await_lost, entries, form_small, upload};
use crate::scenarios::data::steps::{DEADLINE, assert_clean, begin_maintenance, end_maintenance};
use crate::scenarios::reports::{assert_fails, await_finding, await_healthy, await_overview};
use crate::workload::path;
use crate::{cluster, run};

const HTTP_PORT: u16 = 7050;

fn unmount(server: Host) {
    cluster::restart_with_disks(server, false);
}

fn mount(server: Host) {
    cluster::restart_with_disks(server, true);
}

/// Waits for a new heartbeat from `server`, and returns the number under which it serves.
async fn await_serving(server: Host) -> ServerId {
    loop {
        sleep(Duration::from_secs(1)).await;
        for entry in entries(server).await {
            if entry.health == Health::Alive && entry.beat_age_ms.is_some_and(|age| age < 900) {
                return entry.server;
            }
        }
    }
}

async fn remove(number: ServerId) -> Result<(), Error> {
    cluster::admin()
        .operator()
        .set_admin_state(number, AdminStateChange::Remove, false)
        .await
}

/// Waits until the health report contains `words`, or no longer does.
async fn await_mention(words: &str, is_expected: bool) {
    await_overview(words, |overview| {
        (health::render(overview, false).contains(words) == is_expected).then_some(())
    })
    .await;
}

/// Gives `server` a status port from its next start on.
fn open_status_port(server: Host) {
    let token = Path::new(run::ROOT).join("http.token");
    std::fs::write(&token, "a-token-for-this-scenario").expect("the token can be written");
    std::fs::set_permissions(&token, std::fs::Permissions::from_mode(0o600)).expect("the file exists");
    cluster::set(server, &format!("http=\"{}:{HTTP_PORT}\"", server.ip()));
    cluster::set(server, &format!("http_token_file={token:?}"));
}

async fn readiness(server: Host) -> std::io::Result<String> {
    let (mut socket, mut answer) = (TcpStream::connect((server.ip(), HTTP_PORT)).await?, String::new());
    socket.write_all(b"GET /ready HTTP/1.0\r\n\r\n").await?;
    socket.read_to_string(&mut answer).await?;
    Ok(answer)
}

/// The second round finds the directories that the first one has left beneath the mount points.
pub(super) async fn no_write_is_acknowledged_while_no_disk_is_mounted() {
    const REASON: &str = "without its previous disks";
    let servers = form_small::<3>(&[]).await;
    servers.into_iter().for_each(open_status_port);
    upload("/old", 3).await.expect("the cluster is healthy");
    for _ in 0..2 {
        servers.into_iter().for_each(unmount);
        let finding = await_finding("SERVER_REFUSED", 2, 7).await;
        let details = finding.details.concat();
        assert!(
            details.contains(REASON) && details.contains("mount its disks"),
            "{details}"
        );
        let waiting = cluster::host(&finding.subjects[0][..2]);
        let answer = readiness(waiting).await.expect("the status port answers");
        assert!(answer.contains(" 503 ") && answer.contains(REASON), "{answer}");
        for replicas in [1, 3] {
            assert_fails(upload("/new", replicas).await, 5, &["/new"]);
        }
        assert_fails(
            remove(entries(waiting).await[0].server).await,
            4,
            &["no readable replica left"],
        );
        servers.into_iter().for_each(mount);
        for server in servers {
            await_serving(server).await;
        }
        await_healthy().await;
        assert_readable("/old").await;
    }
    assert_fails(cluster::admin().stat(&path("/new")).await, 3, &[]);
}

pub(super) async fn what_one_server_writes_beneath_its_mount_point_has_other_replicas() {
    let [server, others @ ..] = form_small::<3>(&[]).await;
    let original = await_serving(server).await;
    unmount(server);
    let hidden = await_serving(server).await;
    assert!(hidden > original);
    let counts = [1, 1, 1, 1, 1, 1, 1, 1, 2, 3];
    for (number, replicas) in counts.into_iter().enumerate() {
        upload(&format!("/f{number}"), replicas)
            .await
            .expect("two chunkservers have their disks");
    }
    begin_maintenance(&others).await;
    assert_fails(upload("/single", 1).await, 5, &["/single"]);
    end_maintenance(&others).await;
    mount(server);
    assert_eq!(await_serving(server).await, original);
    await_healthy().await;
    for number in 0..counts.len() {
        assert_readable(&format!("/f{number}")).await;
    }
    await_mention(
        &format!("the former c1 (number {hidden}) has not been removed yet"),
        true,
    )
    .await;
    // Health counts a new replica immediately, but a removal relies on it only after the inventory of its server.
    while let refusal @ Err(_) = remove(hidden).await {
        assert_fails(refusal, 4, &["would be under-replicated"]);
        sleep(Duration::from_secs(1)).await;
    }
    await_mention("SWITCHED_OFF", false).await;
    assert_clean().await;
}

/// The first replacement needs no command. The second one needs the command that its finding gives.
pub(super) async fn dead_disks_are_replaced_one_after_the_other() {
    let [first, second, _] = form_small(&[]).await;
    upload("/f", 3).await.expect("the cluster is healthy");
    unmount(first);
    await_serving(first).await;
    await_healthy().await;
    let old = await_serving(second).await;
    unmount(second);
    let finding = await_finding("SERVER_REFUSED", 1, 8).await;
    let command = format!("`gabion admin server remove {old} --apply`");
    assert!(finding.details[0].contains(&command), "{finding:?}");
    await_lost(second).await;
    remove(old).await.expect("the advice works");
    assert!(await_serving(second).await > old);
    await_healthy().await;
    assert_readable("/f").await;
    run::until("the old number is gone", DEADLINE, async || {
        entries(second).await.iter().all(|entry| entry.server != old)
    })
    .await;
}

/// With a long timeout, the temporary number stays alive, so the original one has to wait for its name.
pub(super) async fn a_number_whose_disks_are_back_is_not_removed() {
    let [server, ..] = form_small::<3>(&["timing.suspect=10s", "timing.lost=15s"]).await;
    let original = await_serving(server).await;
    unmount(server);
    let hidden = await_serving(server).await;
    await_mention("the former c1", true).await;
    mount(server);
    await_mention("the former c1", false).await;
    assert_fails(remove(original).await, 4, &["about to rejoin"]);
    await_mention(&format!("the former c1 (number {hidden})"), true).await;
}
