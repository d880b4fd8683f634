//! Proxies that do what networks do.
//!
//! [`Proxies`] stand before masters and lose answers on purpose: the request arrives and is carried out, its answer is
//! not received. They read the frames they forward, so they know which command an answer is for. So do [`LateOrders`],
//! which say again what masters once ordered. The others know nothing of frames: a [`Wire`] breaks when it is told to,
//! a [`Valve`] holds bytes up, [`flip_bits`] damages what passes, [`far_away`] lets it take its time.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{SinkExt, StreamExt};
use gabion_protocol::frame::{Frame, FrameLimits, Kind};
use gabion_protocol::ids::RequestId;
use gabion_protocol::messages::master::{
    Admin, Call, ChunkserverCall, CommandCall, Envelope, Op, Order, Reply, Response,
};
use gabion_protocol::messages::{Answer, decode};
use gabion_protocol::{ChunkId, ReplicaNumber, ServerId};
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;
use tokio::sync::{Notify, mpsc, watch};
use tokio::time::Instant;
use tokio_util::codec::{FramedRead, FramedWrite};

use crate::codec::FrameCodec;

/// What chunkservers bring when several writers append to one file: commands of these, in one message.
pub const CARRIED: &str = "Append";

/// How an answer is lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Loss {
    /// The connection breaks in its place.
    Cut,
    /// It never comes; the connection stays.
    Silence,
    /// The connection breaks in its place, all others to masters do, too, and there is none until [`Proxies::heal`].
    Outage,
}

#[derive(Debug, Default)]
struct Journal {
    /// Lose the answer to the next command whose debug text begins so, that was carried out.
    plan: Option<(String, Loss)>,
    /// How often each command was sent.
    sent: BTreeMap<RequestId, u32>,
    /// Exchanges whose answer was lost.
    lost: Vec<Asked>,
}

/// A command, or several appends that a chunkserver has brought in one message.
#[derive(Debug, Clone)]
struct Asked {
    kind: String,
    /// For messages of tests.
    text: String,
    requests: Vec<RequestId>,
}

impl Asked {
    /// Returns one item for each answer that `request` gets. A client batches commands that happen to be due together.
    fn of(request: Envelope) -> Vec<Self> {
        let of_command = |CommandCall { command, .. }: &CommandCall| Self {
            kind: kind_of(&command.op),
            text: format!("{:?}", command.op),
            requests: vec![command.request],
        };
        match request.call {
            Call::Chunkserver(ChunkserverCall::Append(carried)) => vec![Self {
                kind: CARRIED.to_owned(),
                text: format!("{carried:?}"),
                requests: carried.records.iter().map(|order| order.unverified().request).collect(),
            }],
            Call::Admin(admin @ Admin::TransferLeader { .. }) => vec![Self {
                kind: "TransferLeader".to_owned(),
                text: format!("{admin:?}"),
                requests: Vec::new(),
            }],
            call => call.commands().iter().map(of_command).collect(),
        }
    }
}

/// Shared by the proxies of all masters of a cluster: a retry may go to another one.
#[derive(Debug, Clone, Default)]
pub struct Proxies {
    journal: Arc<Mutex<Journal>>,
    is_out: Arc<watch::Sender<bool>>,
}

impl Proxies {
    /// Forwards what comes to `listen` to `target`, from now until `runtime` ends.
    ///
    /// # Panics
    /// If it cannot listen there.
    pub fn add(&self, runtime: &Runtime, listen: &str, target: &str) {
        let proxies = self.clone();
        stand_before(runtime, listen, target, move |client, server| {
            let proxies = proxies.clone();
            async move {
                let mut outage = proxies.is_out.subscribe();
                let (commands, journal) = (Commands::default(), &proxies.journal);
                let passing = forward(
                    client,
                    server,
                    |frame| note_command(frame, &commands, journal),
                    |frame| match loss_of(&frame, &commands, journal) {
                        Some(Loss::Cut) => Answered::Cut,
                        Some(Loss::Outage) => {
                            proxies.is_out.send_replace(true);
                            Answered::Cut
                        }
                        Some(Loss::Silence) => Answered::Nothing,
                        None => Answered::With(frame),
                    },
                );
                tokio::select! {
                    biased;
                    // The sender lives as long as the proxies.
                    _ = outage.wait_for(|is_out| *is_out) => {}
                    () = passing => {}
                }
            }
        });
    }

    /// Masters can be reached again.
    pub fn heal(&self) {
        self.is_out.send_replace(false);
    }

    /// Loses the answer to the next successful command of this kind (`Mkdir`, `Commit`… or [`CARRIED`]).
    pub fn lose_next(&self, kind: &str, loss: Loss) {
        self.journal.lock().plan = Some((kind.to_owned(), loss));
    }

    /// The commands whose answer was lost, and how often each was sent. Of several that were brought in one message, the one
    /// that was sent least.
    #[must_use]
    pub fn lost(&self) -> Vec<(String, u32)> {
        let journal = self.journal.lock();
        let times = |request| journal.sent.get(request).copied().unwrap_or(0);
        journal
            .lost
            .iter()
            .map(|asked| (asked.text.clone(), asked.requests.iter().map(times).min().unwrap_or(0)))
            .collect()
    }
}

/// Returns the name of the command's variant, or for an edit that of its action.
fn kind_of(op: &Op) -> String {
    let text = match op {
        Op::Edit(edit) => format!("{:?}", edit.action),
        _ => format!("{op:?}"),
    };
    text.split([' ', '{', '(']).next().unwrap_or_default().to_owned()
}

/// What the one who asked gets instead of an answer.
enum Answered {
    With(Frame),
    Nothing,
    /// The connection breaks.
    Cut,
}

/// The byte with which a TLS handshake begins.
pub const TLS_FIRST_BYTE: u8 = 0x16;

/// Passes frames on; `asked` sees each request, `answer` decides about each answer. The encrypted connection on which a process
/// learns that the mode is `off` passes unread.
async fn forward(
    mut client: TcpStream,
    mut server: TcpStream,
    mut asked: impl FnMut(&Frame),
    mut answer: impl FnMut(Frame) -> Answered,
) {
    let mut first = [0];
    if client.peek(&mut first).await.is_ok() && first == [TLS_FIRST_BYTE] {
        let _ = tokio::io::copy_bidirectional(&mut client, &mut server).await;
        return;
    }
    let codec = || FrameCodec::new(FrameLimits::FULL);
    let (client_read, client_write) = client.into_split();
    let (server_read, server_write) = server.into_split();
    let up = async move {
        let (mut from, mut to) = (
            FramedRead::new(client_read, codec()),
            FramedWrite::new(server_write, codec()),
        );
        while let Some(Ok(frame)) = from.next().await {
            asked(&frame);
            if to.send(frame).await.is_err() {
                return;
            }
        }
    };
    let down = async move {
        let (mut from, mut to) = (
            FramedRead::new(server_read, codec()),
            FramedWrite::new(client_write, codec()),
        );
        while let Some(Ok(frame)) = from.next().await {
            let goes_on = match answer(frame) {
                Answered::With(frame) => to.send(frame).await.is_ok(),
                Answered::Nothing => true,
                Answered::Cut => false,
            };
            if !goes_on {
                return;
            }
        }
    };
    // Whichever side ends first ends both: the sockets close when the futures are dropped.
    tokio::select! {
        () = up => {}
        () = down => {}
    }
}

type Commands = Mutex<BTreeMap<u64, Vec<Asked>>>;

fn note_command(frame: &Frame, commands: &Commands, journal: &Mutex<Journal>) {
    if frame.kind != Kind::MasterRequest {
        return;
    }
    let asked = decode(&frame.message).map(Asked::of).unwrap_or_default();
    let mut journal = journal.lock();
    for request in asked.iter().flat_map(|asked| &asked.requests) {
        *journal.sent.entry(*request).or_default() += 1;
    }
    commands.lock().insert(frame.stream, asked);
}

/// How this answer is to be lost, if it is one.
fn loss_of(frame: &Frame, commands: &Commands, journal: &Mutex<Journal>) -> Option<Loss> {
    if frame.kind != Kind::MasterResponse {
        return None;
    }
    let asked = commands.lock().remove(&frame.stream)?;
    let succeeded = match Reply::from(decode::<Result<Response, gabion_protocol::WireError>>(&frame.message).ok()?)
        .answer
        .ok()?
    {
        Response::Answers(answers) if asked.len() > 1 => answers.iter().map(Result::is_ok).collect(),
        _ => vec![true],
    };
    let mut journal = journal.lock();
    let (kind, loss) = journal.plan.clone()?;
    let mut outcomes = asked.into_iter().zip(succeeded);
    let (asked, _) = outcomes.find(|(asked, has_succeeded)| *has_succeeded && asked.kind == kind)?;
    journal.plan = None;
    journal.lost.push(asked);
    Some(loss)
}

/// Stands before masters and remembers what they order each chunkserver with the answers to its heartbeats. When told to, it
/// says that again in place of every other answer: late, doubled, the last first, however long it was under way.
#[derive(Debug, Clone, Default)]
pub struct LateOrders {
    ordered: Arc<Mutex<Ordered>>,
}

#[derive(Debug, Default)]
struct Ordered {
    servers: BTreeMap<ServerId, Orders>,
    repeats: bool,
}

/// What one server was ordered.
#[derive(Debug, Default)]
struct Orders {
    /// Answers that held orders, as they were.
    answers: Vec<Bytes>,
    /// Answers since they are repeated.
    answered: usize,
}

impl Orders {
    /// How often an old answer was sent.
    fn repeated(&self) -> usize {
        self.answered / 2
    }
}

impl Ordered {
    /// What `server` gets in place of this answer to its heartbeat.
    fn answer(&mut self, server: ServerId, frame: Frame) -> Frame {
        let answer = decode::<Answer<Response>>(&frame.message);
        let Ok(Ok(Response::HeartbeatReply { epoch, orders, .. })) = answer else {
            return frame;
        };
        // Followers order nothing.
        if epoch.is_none() {
            return frame;
        }
        let known = self.servers.entry(server).or_default();
        if !self.repeats {
            if !orders.is_empty() {
                known.answers.push(frame.message.clone());
            }
            return frame;
        }
        known.answered += 1;
        let late = known.answers.iter().rev().cycle().nth(known.repeated() / 2);
        match late.filter(|_| known.answered.is_multiple_of(2)) {
            Some(late) => Frame {
                message: late.clone(),
                ..frame
            },
            None => frame,
        }
    }
}

impl LateOrders {
    /// Forwards what comes to `listen` to `target`, a master, from now until `runtime` ends.
    ///
    /// # Panics
    /// If it cannot listen there.
    pub fn add(&self, runtime: &Runtime, listen: &str, target: &str) {
        let ordered = Arc::clone(&self.ordered);
        stand_before(runtime, listen, target, move |client, server| {
            let ordered = Arc::clone(&ordered);
            let heartbeats = Arc::new(Mutex::new(BTreeMap::new()));
            let noted = Arc::clone(&heartbeats);
            let note = move |frame: &Frame| {
                if frame.kind == Kind::MasterRequest
                    && let Ok(Call::Chunkserver(ChunkserverCall::Beat(heartbeat))) =
                        decode::<Envelope>(&frame.message).map(|request| request.call)
                {
                    noted.lock().insert(frame.stream, heartbeat.server);
                }
            };
            forward(client, server, note, move |frame| {
                let server = heartbeats.lock().remove(&frame.stream);
                Answered::With(match server {
                    Some(server) => ordered.lock().answer(server, frame),
                    None => frame,
                })
            })
        });
    }

    /// From now on old orders are sent between the new ones.
    pub fn repeat(&self) {
        self.ordered.lock().repeats = true;
    }

    /// Whether each server that was ever ordered something has got all of it again, `times` times.
    #[must_use]
    pub fn were_repeated(&self, times: usize) -> bool {
        let ordered = self.ordered.lock();
        let all = |orders: &Orders| orders.repeated() >= times * orders.answers.len();
        ordered.servers.values().all(all)
    }

    /// The replicas that were ordered dropped.
    #[must_use]
    pub fn drops(&self) -> BTreeSet<(ChunkId, ReplicaNumber)> {
        let ordered = self.ordered.lock();
        let answers = ordered.servers.values().flat_map(|orders| &orders.answers);
        let orders = answers.flat_map(|answer| match decode::<Answer<Response>>(answer) {
            Ok(Ok(Response::HeartbeatReply { orders, .. })) => orders,
            other => panic!("no answer to a heartbeat was remembered: {other:?}"),
        });
        orders
            .filter_map(|order| match order {
                Order::Drop { chunk, replica } => Some((chunk, replica)),
                Order::Replicate(_)
                | Order::Compact(_)
                | Order::CompactWithHint(..)
                | Order::Verify { .. }
                | Order::RetireRoots { .. }
                | Order::TokenTimeline(_)
                | Order::BalanceDisks { .. }
                | Order::Encode(_)
                | Order::CheckStripe(_) => None,
            })
            .collect()
    }
}

/// Connects whoever comes to `listen` to `target`, and has what they say carried by `carry`, until `runtime` ends.
fn stand_before<C, F>(runtime: &Runtime, listen: &str, target: &str, carry: C)
where
    C: Fn(TcpStream, TcpStream) -> F + Send + Sync + 'static,
    F: Future<Output = ()> + Send,
{
    let listener = runtime
        .block_on(TcpListener::bind(listen))
        .unwrap_or_else(|error| panic!("{listen}: {error}"));
    let (target, carry) = (target.to_owned(), Arc::new(carry));
    runtime.spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            let (carry, target) = (Arc::clone(&carry), target.clone());
            tokio::spawn(async move {
                // A server that is down looks as it would without the proxy: the connection closes.
                if let Ok(server) = TcpStream::connect(&target).await {
                    carry(client, server).await;
                }
            });
        }
    });
}

/// Forwards what comes to `listen` to `target`, and returns a record of the bytes that are sent to `target`.
///
/// # Panics
/// If it cannot listen there.
#[must_use]
pub fn overhear(runtime: &Runtime, listen: &str, target: &str) -> Arc<Mutex<Vec<u8>>> {
    let heard = Arc::new(Mutex::new(Vec::new()));
    let record = Arc::clone(&heard);
    stand_before(runtime, listen, target, move |mut client, mut server| {
        let record = Arc::clone(&record);
        async move {
            let ((mut client_read, mut client_write), (mut server_read, mut server_write)) =
                (client.split(), server.split());
            let up = async {
                let mut buffer = vec![0; 64 << 10];
                while let Ok(read @ 1..) = client_read.read(&mut buffer).await {
                    record.lock().extend_from_slice(&buffer[..read]);
                    if server_write.write_all(&buffer[..read]).await.is_err() {
                        return;
                    }
                }
            };
            tokio::select! {
                () = up => {}
                _ = tokio::io::copy(&mut server_read, &mut client_write) => {}
            }
        }
    });
    heard
}

/// The way to a server, whose connections break when a test says so.
#[derive(Debug, Default)]
pub struct Wire {
    cut: Notify,
    loses_answer: AtomicBool,
    broken: AtomicU64,
}

impl Wire {
    /// Forwards what comes to `listen` to `target`, from now until `runtime` ends.
    ///
    /// # Panics
    /// If it cannot listen there.
    #[must_use]
    pub fn new(runtime: &Runtime, listen: &str, target: &str) -> Arc<Self> {
        let wire = Arc::new(Self::default());
        let of = Arc::clone(&wire);
        stand_before(runtime, listen, target, move |client, server| {
            let wire = Arc::clone(&of);
            async move { wire.carry(client, server).await }
        });
        wire
    }

    async fn carry(&self, client: TcpStream, server: TcpStream) {
        let (mut client_read, mut client_write) = client.into_split();
        let (mut server_read, mut server_write) = server.into_split();
        let down = async {
            let mut buffer = vec![0; 64 << 10];
            while let Ok(read @ 1..) = server_read.read(&mut buffer).await {
                if self.loses_answer.swap(false, Ordering::Relaxed) {
                    self.broken.fetch_add(1, Ordering::Relaxed);
                    return;
                }
                if client_write.write_all(&buffer[..read]).await.is_err() {
                    return;
                }
            }
        };
        tokio::select! {
            () = self.cut.notified() => drop(self.broken.fetch_add(1, Ordering::Relaxed)),
            () = down => {}
            _ = tokio::io::copy(&mut client_read, &mut server_write) => {}
        }
    }

    /// All connections break, wherever in a frame they are.
    pub fn cut(&self) {
        self.cut.notify_waiters();
    }

    /// The connection on which the server says something next breaks in its place.
    pub fn lose_answer(&self) {
        self.loses_answer.store(true, Ordering::Relaxed);
    }

    /// Connections broken so far.
    #[must_use]
    pub fn broken(&self) -> u64 {
        self.broken.load(Ordering::Relaxed)
    }
}

/// Forwards what comes to `listen` to `target`, and flips one bit in every `every` bytes of each direction. All
/// connections count together, because a client spreads a transfer over several. Returns the number of bits flipped so far.
///
/// # Panics
/// If it cannot listen there.
pub fn flip_bits(runtime: &Runtime, listen: &str, target: &str, every: u64) -> Arc<AtomicU64> {
    let flipped = Arc::new(AtomicU64::new(0));
    let (counter, passed) = (Arc::clone(&flipped), Arc::<[AtomicU64; 2]>::default());
    stand_before(runtime, listen, target, move |client, server| {
        let (counter, passed) = (Arc::clone(&counter), Arc::clone(&passed));
        async move {
            let (client_read, client_write) = client.into_split();
            let (server_read, server_write) = server.into_split();
            tokio::select! {
                () = damage(client_read, server_write, every, &passed[0], &counter) => {}
                () = damage(server_read, client_write, every, &passed[1], &counter) => {}
            }
        }
    });
    flipped
}

async fn damage(mut from: OwnedReadHalf, mut to: OwnedWriteHalf, every: u64, passed: &AtomicU64, flipped: &AtomicU64) {
    let mut buffer = vec![0; 64 << 10];
    while let Ok(read @ 1..) = from.read(&mut buffer).await {
        let bytes = &mut buffer[..read];
        let before = passed.fetch_add(read as u64, Ordering::Relaxed);
        let next = before.max(1).next_multiple_of(every);
        if next < before + read as u64 {
            bytes[(next - before) as usize] ^= 4;
            flipped.fetch_add(1, Ordering::Relaxed);
        }
        if to.write_all(bytes).await.is_err() {
            return;
        }
    }
}

/// The bytes that are travelling on the connections of a [`far_away`] proxy.
#[derive(Debug, Default)]
pub struct InFlight {
    bytes: AtomicU64,
    peak: AtomicU64,
}

impl InFlight {
    /// Returns the most bytes that were in flight at one time since the last call.
    pub fn take_peak(&self) -> u64 {
        self.peak.swap(0, Ordering::Relaxed)
    }
}

/// Bytes that count as in flight until they are dropped.
struct Piece<'a> {
    bytes: Vec<u8>,
    in_flight: &'a InFlight,
}

impl<'a> Piece<'a> {
    fn new(bytes: &[u8], in_flight: &'a InFlight) -> Self {
        let len = bytes.len() as u64;
        let before = in_flight.bytes.fetch_add(len, Ordering::Relaxed);
        in_flight.peak.fetch_max(before + len, Ordering::Relaxed);
        Self {
            bytes: bytes.to_vec(),
            in_flight,
        }
    }
}

impl Drop for Piece<'_> {
    fn drop(&mut self) {
        self.in_flight
            .bytes
            .fetch_sub(self.bytes.len() as u64, Ordering::Relaxed);
    }
}

/// Forwards what comes to `listen` to `target`, and delays it by `way` in each direction.
///
/// # Panics
/// If it cannot listen there.
#[must_use]
pub fn far_away(runtime: &Runtime, listen: &str, target: &str, way: Duration) -> Arc<InFlight> {
    let in_flight = Arc::new(InFlight::default());
    let shared = Arc::clone(&in_flight);
    stand_before(runtime, listen, target, move |client, server| {
        let in_flight = Arc::clone(&shared);
        async move {
            // What waits here must not wait for more.
            let _ = (client.set_nodelay(true), server.set_nodelay(true));
            let (client_read, client_write) = client.into_split();
            let (server_read, server_write) = server.into_split();
            tokio::select! {
                () = travel(client_read, server_write, way, &in_flight) => {}
                () = travel(server_read, client_write, way, &in_flight) => {}
            }
        }
    });
    in_flight
}

/// Pieces on their way in one direction of a connection.
const ON_THEIR_WAY: usize = 1024;

async fn travel(mut from: OwnedReadHalf, mut to: OwnedWriteHalf, way: Duration, in_flight: &InFlight) {
    let (leave, mut arrive) = mpsc::channel::<(Instant, Piece<'_>)>(ON_THEIR_WAY);
    let leaving = async move {
        let mut buffer = vec![0; 64 << 10];
        while let Ok(read @ 1..) = from.read(&mut buffer).await {
            let piece = Piece::new(&buffer[..read], in_flight);
            if leave.send((Instant::now() + way, piece)).await.is_err() {
                return;
            }
        }
    };
    let arriving = async move {
        while let Some((due, piece)) = arrive.recv().await {
            tokio::time::sleep_until(due).await;
            if to.write_all(&piece.bytes).await.is_err() {
                return;
            }
        }
    };
    tokio::join!(leaving, arriving);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_kind_is_the_variants_name() {
        let path = crate::cluster::fs_path("/a");
        let op = Op::Remove { path, recursive: false };
        assert_eq!(kind_of(&op), "Remove");
        assert_eq!(kind_of(&Op::Renew { uploads: Vec::new() }), "Renew");
    }
}

/// The way to a server, on which a transfer can be held up in its middle.
#[derive(Debug)]
pub struct Valve {
    /// Bytes that may still pass, in both directions together.
    left: watch::Sender<u64>,
}

impl Valve {
    /// Forwards what comes to `listen` to `target`, from now until `runtime` ends. The valve is open.
    ///
    /// # Panics
    /// If it cannot listen there.
    #[must_use]
    pub fn new(runtime: &Runtime, listen: &str, target: &str) -> Arc<Self> {
        let left = watch::Sender::new(u64::MAX);
        let valve = Arc::new(Self { left });
        let of = Arc::clone(&valve);
        stand_before(runtime, listen, target, move |client, server| {
            let (valve, client, server) = (Arc::clone(&of), client.into_split(), server.into_split());
            async move {
                drop(tokio::try_join!(
                    valve.carry(client.0, server.1),
                    valve.carry(server.0, client.1)
                ))
            }
        });
        valve
    }

    async fn carry(&self, mut from: OwnedReadHalf, mut to: OwnedWriteHalf) -> std::io::Result<()> {
        to.as_ref().set_nodelay(true)?;
        let (mut buffer, mut left) = (vec![0; 64 << 10], self.left.subscribe());
        while let read @ 1.. = from.read(&mut buffer).await? {
            left.wait_for(|left| *left > 0).await.expect("the valve has the sender");
            self.left.send_modify(|left| *left = left.saturating_sub(read as u64));
            to.write_all(&buffer[..read]).await?;
        }
        Ok(())
    }

    /// Lets about `bytes` more pass, and holds up the rest.
    pub fn close_after(&self, bytes: u64) {
        self.left.send_replace(bytes);
    }

    /// Returns whether nothing passes any more.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        *self.left.borrow() == 0
    }

    /// Lets everything pass.
    pub fn open(&self) {
        self.close_after(u64::MAX);
    }
}
