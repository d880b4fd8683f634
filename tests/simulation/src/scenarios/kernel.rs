//! The simulated faults have the effects of the real ones. Otherwise the seeds would pass without testing anything.

use std::io::{self, ErrorKind};
use std::time::{Duration, Instant};

use gabion_protocol::process::{boottime, monotonic, wall_ms};
use gabion_simulated_kernel::{self as kernel, Host, Link};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{sleep, timeout};

use crate::run::Scenario;
use crate::{cluster, trace};

pub(super) const ALL: &[Scenario] = scenarios![
    a_cut_of_one_direction_holds_only_the_answer,
    a_long_cut_ends_a_connection_but_a_hang_does_not,
    peers_learn_of_a_kill_but_not_of_a_power_cut,
    a_bad_link_delivers_every_byte_in_order,
    a_suspend_stops_only_the_monotonic_clock,
];

const SECOND: Duration = Duration::from_secs(1);
const PORT: u16 = 7;

/// Starts a host that echoes one connection, and connects to it.
async fn echo() -> (Host, TcpStream) {
    let host = cluster::add_client("echo", || async {
        let listener = TcpListener::bind((Host::current().ip(), PORT))
            .await
            .expect("the port is free");
        let (mut socket, _) = listener.accept().await.expect("a connection arrives");
        let mut buffer = vec![0; 1 << 16];
        while let Ok(length @ 1..) = socket.read(&mut buffer).await {
            trace::count("echoes");
            let _ = socket.write_all(&buffer[..length]).await;
        }
    });
    sleep(SECOND).await;
    let socket = TcpStream::connect((host.ip(), PORT)).await.expect("the host listens");
    sleep(SECOND).await;
    (host, socket)
}

/// Returns the next byte, or `None` after a minute of silence.
async fn receive(socket: &mut TcpStream) -> Option<Result<u8, ErrorKind>> {
    Some(
        timeout(60 * SECOND, socket.read_u8())
            .await
            .ok()?
            .map_err(|error| error.kind()),
    )
}

async fn ask(socket: &mut TcpStream) -> Option<Result<u8, ErrorKind>> {
    socket.write_u8(1).await.expect("the socket is open");
    receive(socket).await
}

fn cut(from: Host, to: Host) {
    kernel::set_link(
        from,
        to,
        Link {
            is_cut: true,
            ..Link::default()
        },
    );
}

async fn a_cut_of_one_direction_holds_only_the_answer() {
    let (host, mut socket) = echo().await;
    cut(host, Host::current());
    assert_eq!((ask(&mut socket).await, trace::counted("echoes")), (None, 1));
    kernel::set_link(host, Host::current(), Link::default());
    assert_eq!(receive(&mut socket).await, Some(Ok(1)));
    assert_eq!(
        receive(&mut socket).await,
        None,
        "a retransmission must not arrive twice"
    );
}

async fn a_long_cut_ends_a_connection_but_a_hang_does_not() {
    let (host, mut socket) = echo().await;
    rustix::net::sockopt::set_tcp_user_timeout(&socket, 10_000).expect("the option exists");
    host.hang();
    assert_eq!(ask(&mut socket).await, None);
    host.resume();
    assert_eq!(receive(&mut socket).await, Some(Ok(1)));
    cut(Host::current(), host);
    assert_eq!(ask(&mut socket).await, Some(Err(ErrorKind::TimedOut)));
}

async fn peers_learn_of_a_kill_but_not_of_a_power_cut() {
    let (host, mut socket) = echo().await;
    cluster::crash(host);
    assert_eq!(receive(&mut socket).await, Some(Err(ErrorKind::UnexpectedEof)));
    let refusal = TcpStream::connect((host.ip(), PORT)).await.err();
    assert_eq!(
        refusal.as_ref().map(io::Error::kind),
        Some(ErrorKind::ConnectionRefused)
    );

    let (host, mut socket) = echo().await;
    cluster::cut_power(host);
    assert_eq!(ask(&mut socket).await, None);
    cluster::start(host);
    assert_eq!(receive(&mut socket).await, Some(Err(ErrorKind::ConnectionReset)));
}

async fn a_bad_link_delivers_every_byte_in_order() {
    let (host, mut socket) = echo().await;
    let (mut sent, mut received, began) = (vec![0; 2 << 20], vec![0; 2 << 20], Instant::now());
    fastrand::fill(&mut sent);
    let link = Link {
        delay: SECOND / 20,
        loss_percent: 10,
        bytes_per_second: Some(256 << 10),
        ..Link::default()
    };
    let flapping = async {
        for is_cut in [false, true, false, true, false] {
            kernel::set_link(Host::current(), host, Link { is_cut, ..link });
            sleep(SECOND).await;
        }
        Ok(())
    };
    let (mut reader, mut writer) = socket.split();
    tokio::try_join!(flapping, writer.write_all(&sent), reader.read_exact(&mut received))
        .expect("the connection lasts");
    assert!(sent == received, "the bytes differ");
    assert!(began.elapsed() >= 8 * SECOND, "the link was too fast");
}

async fn a_suspend_stops_only_the_monotonic_clock() {
    let host = cluster::add_client("sleeper", || async {
        let before = (monotonic(), boottime(), wall_ms());
        sleep(2 * SECOND).await;
        assert_eq!((monotonic() - before.0).as_secs(), 2);
        assert_eq!((boottime() - before.1).as_secs(), 62);
        assert_eq!((wall_ms() - before.2) / 1000, 32);
    });
    sleep(SECOND).await;
    host.suspend();
    host.shift_wall_clock(-30_000);
    sleep(60 * SECOND).await;
    host.resume();
    cluster::finished(host).await;
}
