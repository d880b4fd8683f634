//! Measures where the time of a mount's programs goes, and carries the result to `gabion top`.

use std::time::{Duration, Instant};

use futures_util::future::join_all;
use gabion_protocol::busy_time::BusyTime;
use gabion_protocol::keys::Role;
use gabion_protocol::net::{Connection, Times};

use crate::connections::masters::PAUSES;
use crate::policy::time_split::{ServerTimes, TimeSplit};

/// The size of the answer to [`TimeSplit::IOCTL`].
const ANSWER_BYTES: usize = 1024;
const OPCODE: rustix::ioctl::Opcode = rustix::ioctl::opcode::read::<[u8; ANSWER_BYTES]>(b'G', 0xb1);
/// How long one measurement takes.
const SPAN: Duration = Duration::from_secs(2);
/// The pause between two samples.
const PAUSE: Duration = Duration::from_millis(1);
/// New connections are looked for after this many samples.
const SAMPLES_PER_SEARCH: u64 = 20;
/// How long a server may take to send its figures.
const ANSWER_TIME: Duration = Duration::from_secs(2);

/// A connection during a measurement.
struct Observed {
    connection: Connection,
    own_before: Times,
    peer_before: Option<Times>,
    waited: Duration,
}

impl Observed {
    /// Observes a connection that was opened during the measurement.
    fn new(connection: Connection) -> Self {
        Self {
            connection,
            own_before: Times::default(),
            peer_before: Some(Times::default()),
            waited: Duration::ZERO,
        }
    }

    async fn begin(connection: Connection) -> Self {
        let own_before = connection.stopwatches().read();
        let peer_before = connection.peer_times(ANSWER_TIME).await;
        Self {
            own_before,
            peer_before,
            ..Self::new(connection)
        }
    }

    async fn end(self) -> ServerTimes {
        let own = (self.own_before, self.connection.stopwatches().read());
        let peer = self.peer_before.zip(self.connection.peer_times(ANSWER_TIME).await);
        let identity = self.connection.peer().introduction.identity.holder();
        ServerTimes {
            name: identity.to_string(),
            is_master: identity.role == Role::Master,
            waited_us: self.waited.as_micros() as u64,
            own,
            peer,
        }
    }
}

/// Takes samples for [`SPAN`], and returns the time of the programs, of the mount and of pauses for the masters. This blocks, because a timer of the
/// runtime would fire mostly when the mount has nothing to do.
fn sample(requests: &BusyTime, observed: &mut Vec<Observed>) -> [Duration; 3] {
    let (began, mut sampled) = (Instant::now(), Duration::ZERO);
    let [mut programs, mut mount, mut pauses] = [Duration::ZERO; 3];
    for number in 0_u64.. {
        if sampled >= SPAN {
            break;
        }
        if number.is_multiple_of(SAMPLES_PER_SEARCH) {
            let mut dialed = Connection::all_dialed();
            dialed.retain(|connection| !observed.iter().any(|known| known.connection.is_same(connection)));
            observed.extend(dialed.into_iter().map(Observed::new));
        }
        std::thread::sleep(PAUSE);
        let time = began.elapsed() - sampled;
        sampled += time;
        let waiting = Vec::from_iter(
            observed
                .iter_mut()
                .filter(|one| one.connection.stopwatches().busy.is_busy()),
        );
        match (requests.is_busy(), waiting.len() as u32) {
            (false, _) => programs += time,
            (true, 0) if PAUSES.is_busy() => pauses += time,
            (true, 0) => mount += time,
            (true, count) => waiting.into_iter().for_each(|one| one.waited += time / count),
        }
    }
    [programs, mount, pauses]
}

impl TimeSplit {
    /// The `ioctl` on a directory of a mount that makes it [measure](Self::measure). It yields [`Self::to_answer`].
    #[allow(clippy::unnecessary_cast, reason = "the type depends on the C library")]
    pub const IOCTL: u32 = OPCODE as u32;

    /// Observes this process for two seconds. `requests` runs while programs wait for it. Returns `None` if the runtime is ending.
    pub async fn measure(requests: BusyTime) -> Option<Self> {
        let mut observed = join_all(Connection::all_dialed().into_iter().map(Observed::begin)).await;
        let sampling = tokio::task::spawn_blocking(move || (sample(&requests, &mut observed), observed));
        let (times, observed) = sampling.await.ok()?;
        let connections = join_all(
            observed
                .into_iter()
                .filter(|one| !one.waited.is_zero())
                .map(Observed::end),
        )
        .await;
        let [programs_us, mount_us, masters_retry_us] = times.map(|time| time.as_micros() as u64);
        Some(Self {
            masters_retry_us,
            ..Self::new(programs_us, mount_us, &connections)
        })
    }

    /// Returns the answer to [`Self::IOCTL`], which is JSON that ends with a zero byte.
    #[must_use]
    pub fn to_answer(&self) -> Vec<u8> {
        [serde_json::to_vec(self).unwrap_or_default(), vec![0]].concat()
    }

    /// Has the mount of the open `directory` measure, and waits for the result. Returns `None` if that is no mount of Gabion, or one of an
    /// older release.
    ///
    /// # Errors
    /// Those of the operating system.
    pub fn of_mount(directory: &std::fs::File) -> std::io::Result<Option<Self>> {
        let mut answer = [0_u8; ANSWER_BYTES];
        #[expect(unsafe_code, reason = "there is no safe call for an ioctl")]
        // SAFETY: No file system of Linux knows this number. FUSE writes at most the bytes that it states, and any are valid in `answer`.
        let asked = unsafe { rustix::ioctl::ioctl(directory, rustix::ioctl::Updater::<OPCODE, _>::new(&mut answer)) };
        match asked {
            Ok(()) => Ok(answer
                .split(|byte| *byte == 0)
                .next()
                .and_then(|json| serde_json::from_slice(json).ok())),
            Err(rustix::io::Errno::NOTTY | rustix::io::Errno::NOSYS | rustix::io::Errno::INVAL) => Ok(None),
            Err(errno) => Err(errno.into()),
        }
    }
}
