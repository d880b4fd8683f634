//! Downloads, and replicas that are slow, gone or wrong.

use std::time::Instant;

use futures_util::{StreamExt as _, TryStreamExt as _};
use gabion_protocol::messages::master::Op;
use gabion_protocol::{ErrorCode, FsPath, ServerId};
use tokio::io::{AsyncReadExt as _, AsyncSeekExt as _, SeekFrom};

use super::fakes::{CHUNK, Cluster, Mood};
use super::waiting::{SHORT_WAIT, cancel_when, unless_hung, until};
use super::writes::content;
use crate::data::read::writer::WriteOut;
use crate::policy::latency::{HEDGE_DELAY_MAX, HEDGE_DELAY_MIN};
use crate::{Client, CreateOptions, DownloadOptions, Error};

fn path() -> FsPath {
    FsPath::parse("/file").unwrap()
}

async fn stored(len: usize) -> (std::sync::Arc<Cluster>, Client, Vec<u8>) {
    let cluster = Cluster::start(1, 3).await;
    let client = cluster.client().await;
    let bytes = content(len);
    let mut writer = client.create(&path(), CreateOptions::default()).await.unwrap();
    writer.write(&bytes).await.unwrap();
    writer.finish().await.unwrap();
    (cluster, client, bytes)
}

fn reports(cluster: &Cluster) -> Vec<ServerId> {
    let state = cluster.state.lock();
    let reported = state.ran.iter().filter_map(|op| match op {
        Op::ReportDamage { server, .. } => Some(*server),
        _ => None,
    });
    reported.collect()
}

/// Returns the numbers of the servers that have received a read.
fn read_from(cluster: &Cluster) -> Vec<u32> {
    let state = cluster.state.lock();
    let asked = state.servers.iter().filter(|(_, server)| server.reads > 0);
    asked.map(|(id, _)| id.0).collect()
}

fn hold_reads(cluster: &Cluster, holds: bool) {
    (1..=3).for_each(|id| cluster.server(id, |server| server.holds_reads = holds));
}

#[gabion_simulated_kernel::test]
async fn next_continues_after_a_partial_or_cancelled_read() {
    let (cluster, client, bytes) = stored(3000).await;
    let file = client.open(&path()).await.unwrap();
    let (mut stream, mut first) = (file.stream(), [0; 10]);
    hold_reads(&cluster, true);
    let is_asked = || !read_from(&cluster).is_empty();
    cancel_when(stream.read(&mut first), "a server is asked", is_asked).await;
    hold_reads(&cluster, false);
    assert_eq!(stream.next().await.unwrap().unwrap(), bytes);

    let mut stream = file.stream();
    stream.read_exact(&mut first).await.unwrap();
    let part = stream.next_part().await.unwrap().unwrap();
    assert_eq!((part.offset, &part.bytes[..]), (10, &bytes[10..]));
    assert_eq!(stream.next().await.unwrap(), None);
}

#[gabion_simulated_kernel::test]
async fn ranges_are_exact() {
    let (_cluster, client, bytes) = stored(2 * CHUNK as usize + 70_000).await;
    let file = client.open(&path()).await.unwrap();
    let len = bytes.len() as u64;
    for (offset, length) in [
        (0, 1),
        (65_535, 2),
        (CHUNK - 1, 2),
        (CHUNK + 3, 100_000),
        (0, len),
        (5, len),
        (len, 1),
        (len + 9, 1),
        (7, 0),
    ] {
        let read = file.read_at(offset, length).await.unwrap();
        let from = offset.min(len) as usize;
        let to = (offset + length).min(len) as usize;
        assert_eq!(read, bytes[from..to], "{offset}+{length}");
    }
    let mut streamed = Vec::new();
    file.stream().read_to_end(&mut streamed).await.unwrap();
    assert!(streamed == bytes);
    assert!(client.read(&path()).await.unwrap() == bytes);
}

#[gabion_simulated_kernel::test]
async fn a_stream_reads_from_wherever_it_is_set() {
    let (_cluster, client, bytes) = stored(3 * CHUNK as usize + 70_000).await;
    let file = client.open(&path()).await.unwrap();
    // A whole file, and a range of it, which has positions of its own.
    for (offset, length) in [(0, bytes.len()), (CHUNK as usize / 2, 2 * CHUNK as usize)] {
        let range = &bytes[offset..offset + length];
        let mut stream = file.stream_range(offset as u64, length as u64);
        let mut position = 0;
        for to in [
            SeekFrom::Start(5),
            SeekFrom::Current(1000),
            SeekFrom::Current(-1000),
            SeekFrom::Start(CHUNK + 3),
            SeekFrom::End(-10),
            SeekFrom::Start(0),
            SeekFrom::End(7),
        ] {
            position = match to {
                SeekFrom::Start(start) => start as i64,
                SeekFrom::Current(distance) => position + distance,
                SeekFrom::End(distance) => length as i64 + distance,
            };
            assert_eq!(stream.seek(to).await.unwrap(), position as u64);
            let mut part = Vec::new();
            (&mut stream).take(70_000).read_to_end(&mut part).await.unwrap();
            let from = length.min(position as usize);
            assert!(part == range[from..length.min(from + 70_000)], "{to:?}");
            position += part.len() as i64;
        }
        let before = stream.seek(SeekFrom::Start(0)).await.unwrap();
        let refused = stream.seek(SeekFrom::Current(-1)).await.unwrap_err();
        assert_eq!((before, refused.kind()), (0, std::io::ErrorKind::InvalidInput));
        let mut all = Vec::new();
        stream.read_to_end(&mut all).await.unwrap();
        assert!(all == range);
    }
}

#[gabion_simulated_kernel::test]
async fn a_read_that_is_given_up_does_not_hinder_a_seek() {
    let (cluster, client, bytes) = stored(2 * CHUNK as usize).await;
    let mut stream = client.open(&path()).await.unwrap().stream();
    hold_reads(&cluster, true);
    cancel_when(stream.read_u8(), "a server has the read", || {
        !read_from(&cluster).is_empty()
    })
    .await;
    hold_reads(&cluster, false);
    assert_eq!(stream.seek(SeekFrom::Start(CHUNK)).await.unwrap(), CHUNK);
    assert_eq!(stream.read_u8().await.unwrap(), bytes[CHUNK as usize]);
}

#[gabion_simulated_kernel::test]
async fn the_bytes_come_as_a_stream_too_and_end_with_the_first_error() {
    let (cluster, client, bytes) = stored(2 * CHUNK as usize + 5).await;
    let file = client.open(&path()).await.unwrap();
    let parts: Vec<_> = file.stream().into_bytes_stream().try_collect().await.unwrap();
    assert!(parts.concat() == bytes);
    for id in 1..=3 {
        cluster.server(id, |server| server.corrupt = true);
    }
    let parts: Vec<_> = file.stream().into_bytes_stream().collect().await;
    assert!(
        parts.len() == 1 && parts[0].as_ref().is_err_and(Error::is_corrupt),
        "{parts:?}"
    );
}

#[gabion_simulated_kernel::test]
async fn an_empty_file_reads_and_downloads() {
    let (_cluster, client, _) = stored(0).await;
    assert!(client.read(&path()).await.unwrap().is_empty());
    let directory = tempfile::tempdir().unwrap();
    let target = directory.path().join("empty");
    let file = client.open(&path()).await.unwrap();
    file.download_file(&target, DownloadOptions::default().sync(true), |_| ())
        .await
        .unwrap();
    assert_eq!(std::fs::read(target).unwrap(), b"");
}

#[gabion_simulated_kernel::test]
async fn a_wrong_copy_is_reported_and_never_given_out() {
    let (cluster, client, bytes) = stored(3 * CHUNK as usize).await;
    for bad in [1, 2] {
        cluster.server(bad, |server| server.corrupt = true);
    }
    // Each chunk has a server that readers ask first, which may be the sound one: files come until a bad one was asked.
    let mut files = 0;
    while reports(&cluster).is_empty() {
        files += 1;
        assert!(files < 100, "nobody reports");
        let name = FsPath::parse(&format!("/more{files}")).unwrap();
        let mut writer = client.create(&name, CreateOptions::default()).await.unwrap();
        writer.write(&bytes).await.unwrap();
        writer.finish().await.unwrap();
        assert!(client.read(&name).await.unwrap() == bytes);
    }
    assert!(
        reports(&cluster).iter().all(|server| server.0 != 3),
        "the sound one is not blamed"
    );

    cluster.server(3, |server| server.corrupt = true);
    let error = client.read(&path()).await.unwrap_err();
    assert_eq!(
        (error.code(), error.exit_code()),
        (ErrorCode::Corrupt, 7),
        "{}",
        error.report()
    );
    assert_eq!(
        error.details().tried.len(),
        3,
        "each replica is named: {}",
        error.report()
    );
}

#[gabion_simulated_kernel::test]
async fn an_older_chunk_with_consistent_checksums_is_not_taken() {
    let (cluster, client, bytes) = stored(100_000).await;
    for old in [1, 3] {
        cluster.server(old, |server| {
            server.chunks.values_mut().for_each(|chunk| chunk.fill(9));
        });
    }
    assert!(client.read(&path()).await.unwrap() == bytes);
}

#[gabion_simulated_kernel::test]
async fn a_refused_token_is_renewed() {
    let (cluster, client, bytes) = stored(100_000).await;
    for id in 1..=3 {
        cluster.server(id, |server| server.refuse_tokens = 1);
    }
    assert!(client.read(&path()).await.unwrap() == bytes);
    assert!(reports(&cluster).is_empty(), "an expired token is no damage");
}

#[gabion_simulated_kernel::test]
async fn slow_copies_are_bypassed() {
    let (cluster, client, bytes) = stored(2 * CHUNK as usize).await;
    for slow in [1, 2] {
        cluster.server(slow, |server| server.holds_reads = true);
    }
    assert!(client.read(&path()).await.unwrap() == bytes);
}

/// The other replicas are asked while the first request is still open, and not only after it has timed out.
#[gabion_simulated_kernel::test]
async fn a_slow_copy_is_hedged() {
    let (cluster, client, bytes) = stored(100_000).await;
    hold_reads(&cluster, true);
    let answering = async {
        until("a server has the read", || !read_from(&cluster).is_empty()).await;
        let first = read_from(&cluster)[0];
        until("another server has the read", || read_from(&cluster).len() > 1).await;
        cluster.server(first, |server| server.holds_reads = false);
        ServerId(first)
    };
    let path = path();
    let (read, first) = tokio::join!(client.read(&path), answering);
    assert!(read.unwrap() == bytes);
    assert_eq!(
        cluster.state.lock().servers[&first].reads,
        1,
        "its first answer was used"
    );
}

#[gabion_simulated_kernel::test]
async fn only_bulk_reads_wait_for_a_turn_of_the_disk() {
    for (length, delay) in [(4096, HEDGE_DELAY_MIN), (1 << 20, HEDGE_DELAY_MAX)] {
        let (cluster, client, _) = stored(length).await;
        let file = client.open(&path()).await.unwrap();
        let read = || file.read_at(0, length as u64);
        for _ in 0..16 {
            read().await.unwrap();
        }
        hold_reads(&cluster, true);
        let began = Instant::now();
        cancel_when(read(), "another server has the read", || read_from(&cluster).len() > 1).await;
        assert!((delay..delay * 3 / 2).contains(&began.elapsed()), "{length} bytes");
    }
}

#[gabion_simulated_kernel::test]
async fn hung_and_dead_servers_cost_no_error_in_mid_download() {
    let (cluster, client, bytes) = stored(8 * CHUNK as usize).await;
    let file = client.open(&path()).await.unwrap();
    let mut stream = file.stream();
    let mut read = stream.next().await.unwrap().unwrap().to_vec();
    cluster.kill_server(1);
    cluster.server(2, |server| server.mood = Mood::Hung);
    while let Some(next) = stream.next().await.unwrap() {
        read.extend_from_slice(&next);
    }
    assert!(read == bytes);
}

#[gabion_simulated_kernel::test]
async fn verifying_waits_for_a_busy_server_and_gives_a_hung_one_up() {
    let (cluster, client, _) = stored(3 * CHUNK as usize).await;
    let (_, extents) = client.locate(&path()).await.unwrap();
    cluster.server(1, |server| server.busy_verdicts = 3);
    cluster.server(2, |server| server.mood = Mood::Hung);
    let copy_on = |id| {
        let find = |extent: &&gabion_protocol::messages::master::Extent| {
            let on = extent.replicas.iter().find(|replica| replica.server == ServerId(id));
            on.cloned().map(|replica| ((*extent).clone(), replica))
        };
        extents.iter().find_map(|extent| find(&extent)).unwrap()
    };
    let (extent, replica) = copy_on(1);
    client.operator().verify_replica(&extent, &replica).await.unwrap();
    let (extent, replica) = copy_on(2);
    // Only the first call waits for the server. The second fails without contacting it.
    for is_given_up in [false, true] {
        let error = unless_hung(client.operator().verify_replica(&extent, &replica))
            .await
            .unwrap_err();
        let report = error.report();
        assert_eq!(error.exit_code(), 5, "{report}");
        assert_eq!(
            report.contains("did not respond to a recent request"),
            is_given_up,
            "{report}"
        );
    }
}

#[gabion_simulated_kernel::test]
async fn waiting_in_vain_for_a_server_is_not_repeated_for_every_file() {
    let cluster = Cluster::start(1, 3).await;
    let client = cluster.impatient_client().await;
    let file = |name: &str| FsPath::parse(&format!("/{name}")).unwrap();
    // One replica is on the first server, two are on the first two.
    for (name, replicas) in [("a", 1), ("b", 1), ("c", 1), ("two", 2)] {
        let options = CreateOptions {
            replicas: Some(replicas),
            ..CreateOptions::default()
        };
        let mut writer = client.create(&file(name), options).await.unwrap();
        writer.write(content(200_000)).await.unwrap();
        writer.finish().await.unwrap();
    }
    cluster.server(1, |server| server.mood = Mood::Hung);
    // Only the first read waits for the server. The others fail as soon as a probe gets no answer.
    for (name, is_given_up) in [("a", false), ("b", true), ("c", true)] {
        let begun = Instant::now();
        let error = client.read(&file(name)).await.unwrap_err();
        assert!(is_given_up || begun.elapsed() >= SHORT_WAIT);
        assert_eq!(error.exit_code(), 5, "{}", error.report());
        let report = error.report();
        assert_eq!(
            report.contains("unresponsive (this request or a recent one timed out)"),
            is_given_up,
            "{report}"
        );
        assert!(
            report.contains(&format!("/{name}")) && report.contains("c1 "),
            "{report}"
        );
    }
    assert_eq!(client.read(&file("two")).await.unwrap().len(), 200_000);
    // Whoever is back is seen at once.
    cluster.server(1, |server| server.mood = Mood::Well);
    assert_eq!(client.read(&file("b")).await.unwrap().len(), 200_000);
    assert_eq!(client.read(&file("a")).await.unwrap().len(), 200_000);
}

#[gabion_simulated_kernel::test]
async fn a_stream_that_failed_stays_failed() {
    let (cluster, client, bytes) = stored(4 * CHUNK as usize).await;
    let file = client.open(&path()).await.unwrap();
    for id in 1..=3 {
        let corrupt = |server: &mut super::fakes::Server| {
            let first = server.chunks.keys().next().copied().unwrap();
            server.chunks.remove(&first);
        };
        cluster.server(id, corrupt);
    }
    let mut stream = file.stream();
    let error = stream.next().await.unwrap_err();
    for _ in 0..5 {
        assert_eq!(stream.next().await.unwrap_err().code(), error.code());
    }
    let rest = file.read_at(CHUNK, CHUNK).await.unwrap();
    assert!(
        rest == bytes[CHUNK as usize..2 * CHUNK as usize],
        "other pieces can be read"
    );
}

#[gabion_simulated_kernel::test]
async fn a_download_appears_whole_or_not_at_all() {
    let (cluster, client, bytes) = stored(3 * CHUNK as usize + 1).await;
    let directory = tempfile::tempdir().unwrap();
    let target = directory.path().join("copy");
    let file = client.open(&path()).await.unwrap();
    let options = DownloadOptions::default();
    file.download_file(&target, options, |_| ()).await.unwrap();
    assert!(std::fs::read(&target).unwrap() == bytes);
    let error = file.download_file(&target, options, |_| ()).await.unwrap_err();
    assert_eq!(error.exit_code(), 4, "{}", error.report());
    file.download_file(&target, options.replace(true), |_| ())
        .await
        .unwrap();

    for (taken, code) in [("/dev/null", ErrorCode::Exists), ("/dev", ErrorCode::IsDirectory)] {
        let link = directory.path().join("link");
        std::os::unix::fs::symlink(taken, &link).unwrap();
        let error = file
            .download_file(&link, options.replace(true), |_| ())
            .await
            .unwrap_err();
        assert_eq!(error.code(), code, "{}", error.report());
        std::fs::remove_file(&link).unwrap();
    }
    let dangling = directory.path().join("dangling");
    std::os::unix::fs::symlink("nowhere", &dangling).unwrap();
    let error = file.download_file(&dangling, options, |_| ()).await.unwrap_err();
    assert_eq!(error.exit_code(), 4, "{}", error.report());
    std::fs::remove_file(&dangling).unwrap();

    std::fs::remove_file(&target).unwrap();
    for id in 1..=3 {
        cluster.server(id, |server| server.corrupt = true);
    }
    let error = file.download_file(&target, options, |_| ()).await.unwrap_err();
    assert_eq!(error.exit_code(), 7, "{}", error.report());
    assert_eq!(
        std::fs::read_dir(directory.path()).unwrap().count(),
        0,
        "nothing is left"
    );
}

#[gabion_simulated_kernel::test]
async fn a_full_local_disk_is_told() {
    let (_cluster, client, _) = stored(100_000).await;
    let full = std::fs::OpenOptions::new().write(true).open("/dev/full").unwrap();
    let file = client.open(&path()).await.unwrap();
    let downloading = file.download_after(Default::default(), full, WriteOut::Later, |_| ());
    let error = downloading.await.unwrap_err();
    assert_eq!(
        (error.code(), error.exit_code()),
        (ErrorCode::NoSpace, 9),
        "{}",
        error.report()
    );
}

/// Downloads so that the partial file is whole and does not get its name: the name is taken meanwhile.
async fn leave_partial(client: &Client, target: &std::path::Path) -> std::path::PathBuf {
    let file = client.open(&path()).await.unwrap();
    let in_the_way = target.to_owned();
    let progress = move |_| std::fs::write(&in_the_way, "in the way").unwrap();
    let failed = file.resume_file(target, DownloadOptions::default(), progress).await;
    assert_eq!(failed.unwrap_err().code(), ErrorCode::Exists);
    std::fs::remove_file(target).unwrap();
    let left = std::fs::read_dir(target.parent().unwrap()).unwrap();
    let mut left = left.map(|entry| entry.unwrap().path());
    left.find(|path| path.to_string_lossy().ends_with("-part")).unwrap()
}

#[gabion_simulated_kernel::test]
async fn a_resumed_download_keeps_what_is_proved_and_nothing_else() {
    use std::os::unix::fs::FileExt as _;
    let (_cluster, client, bytes) = stored(3 * CHUNK as usize + 70_000).await;
    let directory = tempfile::tempdir().unwrap();
    let target = directory.path().join("file");
    let resume = async || {
        let file = client.open(&path()).await.unwrap();
        file.resume_file(&target, DownloadOptions::default(), |_| ())
            .await
            .unwrap()
    };
    // A whole partial file, a short one, one that somebody wrote to, one that is too long.
    for (damage_at, length, kept) in [
        (None, bytes.len() as u64, bytes.len() as u64),
        (None, 2 * CHUNK + 5, 2 * CHUNK),
        (Some(CHUNK + 3), bytes.len() as u64, CHUNK),
        (None, bytes.len() as u64 + 9, bytes.len() as u64),
        (Some(0), bytes.len() as u64, 0),
    ] {
        let partial = leave_partial(&client, &target).await;
        let file = std::fs::File::options().read(true).write(true).open(partial).unwrap();
        file.set_len(length).unwrap();
        if let Some(at) = damage_at {
            file.write_all_at(&[bytes[at as usize] ^ 1], at).unwrap();
        }
        let resumed = resume().await;
        assert_eq!((resumed.kept, resumed.source_changed), (kept, false));
        assert!(std::fs::read(&target).unwrap() == bytes);
        std::fs::remove_file(&target).unwrap();
        assert_eq!(
            std::fs::read_dir(directory.path()).unwrap().count(),
            0,
            "nothing is left"
        );
    }
    // Another file of the same length under the name.
    leave_partial(&client, &target).await;
    let mut other = bytes.clone();
    let last = other.len() - 1;
    other[last] ^= 1;
    let options = CreateOptions {
        replace: true,
        ..CreateOptions::default()
    };
    let mut writer = client.create(&path(), options).await.unwrap();
    writer.write(&other).await.unwrap();
    writer.finish().await.unwrap();
    let resumed = resume().await;
    assert_eq!((resumed.kept, resumed.source_changed), (0, true));
    assert!(std::fs::read(&target).unwrap() == other);
}
