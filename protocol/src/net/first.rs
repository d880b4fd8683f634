//! Connects to the address of a host that answers first.
//!
//! A name may have several addresses, and some may not answer: those of a machine that is down, or of an IP version
//! without a route. So the next address is tried soon after the one before, and at once when that has failed, as in RFC
//! 8305. The first connection that is established is used, and the other attempts are cancelled.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::net::{TcpStream, lookup_host};
use tokio::task::JoinSet;
use tokio::time::timeout;

/// Longest wait for an address before the next one is tried as well.
const HEAD_START: Duration = Duration::from_millis(250);

/// Connects to `host`, given as `host:port`. All its addresses are tried within `deadline`, which the caller must
/// enforce.
pub(super) async fn connect(host: &str, deadline: Duration) -> io::Result<TcpStream> {
    let addresses = in_turns(lookup_host(host).await?);
    let head_start = HEAD_START.min(deadline / (addresses.len() as u32 + 1));
    first(addresses, head_start, TcpStream::connect).await
}

/// Sorts `addresses` so that IP versions alternate, and otherwise keeps their order: if one version has no route, an
/// address of the other follows soon.
fn in_turns(addresses: impl Iterator<Item = SocketAddr>) -> Vec<SocketAddr> {
    let mut places = [0, 0];
    let placed = addresses.map(|address| {
        let place = &mut places[usize::from(address.is_ipv4())];
        *place += 1;
        (*place, address)
    });
    let mut placed: Vec<_> = placed.collect();
    placed.sort_by_key(|(place, _)| *place);
    placed.into_iter().map(|(_, address)| address).collect()
}

/// Returns what `connect` returns for the first address with which it succeeds, or the first error if it fails for all.
/// The next address is tried when the one before has failed or `head_start` has passed.
async fn first<A, T, F>(addresses: Vec<A>, head_start: Duration, connect: impl Fn(A) -> F) -> io::Result<T>
where
    T: Send + 'static,
    F: Future<Output = io::Result<T>> + Send + 'static,
{
    let mut addresses = addresses.into_iter();
    let mut attempts = JoinSet::new();
    let mut failed = None;
    loop {
        if let Some(address) = addresses.next() {
            attempts.spawn(connect(address));
        }
        let ended = attempts.join_next();
        let ended = if addresses.len() == 0 {
            ended.await
        } else {
            match timeout(head_start, ended).await {
                Ok(ended) => ended,
                Err(_) => continue,
            }
        };
        let Some(ended) = ended else {
            return Err(failed.unwrap_or_else(|| {
                io::Error::new(io::ErrorKind::NotFound, "the host name does not resolve to any address")
            }));
        };
        match ended.map_err(io::Error::other).flatten() {
            Ok(connected) => return Ok(connected),
            Err(error) => failed = failed.or(Some(error)),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Instant;

    use tokio::time::sleep;

    use super::*;

    const SOON: Duration = Duration::from_millis(20);
    const NEVER: Duration = Duration::from_secs(3600);

    /// What becomes of an attempt.
    #[derive(Debug, Clone, Copy)]
    enum Host {
        Silent,
        Refuses,
        /// After so many times [`SOON`].
        Answers(u32),
    }

    /// Tries hosts, and tells which one it was; `held` is held by attempts under way.
    async fn try_all(hosts: &[Host], head_start: Duration, held: &Arc<()>) -> io::Result<usize> {
        let numbered = hosts.iter().copied().enumerate().collect();
        let connect = |(number, host)| {
            let held = Arc::clone(held);
            async move {
                match host {
                    Host::Silent => sleep(NEVER).await,
                    Host::Refuses => return Err(io::Error::other(format!("host {number} refuses"))),
                    Host::Answers(after) => sleep(SOON * after).await,
                }
                drop(held);
                Ok(number)
            }
        };
        timeout(Duration::from_secs(20), first(numbered, head_start, connect))
            .await
            .expect("it waits for a silent host")
    }

    #[tokio::test]
    async fn silent_hosts_keep_nobody_from_the_one_that_answers() {
        use Host::{Answers, Refuses, Silent};
        let held = Arc::new(());
        let hosts = [Silent, Refuses, Silent, Answers(0), Silent];
        assert_eq!(try_all(&hosts, SOON, &held).await.unwrap(), 3);
        let begun = Instant::now();
        while Arc::strong_count(&held) > 1 {
            assert!(begun.elapsed().as_secs() < 20, "the others are still being tried");
            sleep(Duration::from_millis(1)).await;
        }
        // One that is slow is not given up for the next.
        assert_eq!(try_all(&[Answers(5), Silent], SOON, &held).await.unwrap(), 0);
        // Nobody waits after a refusal.
        assert_eq!(try_all(&[Refuses, Answers(0)], NEVER, &held).await.unwrap(), 1);
    }

    #[tokio::test]
    async fn the_first_refusal_is_told() {
        let held = Arc::default();
        let refused = try_all(&[Host::Refuses, Host::Refuses], SOON, &held).await.unwrap_err();
        assert_eq!(refused.to_string(), "host 0 refuses");
        assert_eq!(
            try_all(&[], SOON, &held).await.unwrap_err().kind(),
            io::ErrorKind::NotFound
        );
    }

    #[test]
    fn ip_versions_take_turns() {
        let addresses =
            |hosts: &[&str]| -> Vec<SocketAddr> { hosts.iter().map(|host| host.parse().unwrap()).collect() };
        let found = addresses(&["[::1]:1", "[::2]:1", "[::3]:1", "1.0.0.1:1", "1.0.0.2:1"]);
        let tried = addresses(&["[::1]:1", "1.0.0.1:1", "[::2]:1", "1.0.0.2:1", "[::3]:1"]);
        assert_eq!(in_turns(found.into_iter()), tried);
    }
}
