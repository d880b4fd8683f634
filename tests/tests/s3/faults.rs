//! Transfers that are larger than the gateway's memory, and processes that end in the middle of one.

use std::io::Read as _;
use std::net::TcpStream;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use gabion_tests::s3::Gateway;
use gabion_tests::{Cluster, DEADLINE, GIB, MIB, content, damage, scaled, until};
use rustix::process::Signal;

use super::{admitted, begin_upload, complete, get, in_chunks, put, put_part, start};

/// The object is sent as a single chunk of `aws-chunked`, as some SDKs do. Then many uploads run at once.
#[test]
fn memory_does_not_grow_with_the_object() {
    let (memory, length) = scaled((64 * MIB, 128 * MIB), (256 * MIB, 10 * GIB));
    let cluster = Cluster::plan()
        .masters(1)
        .chunkservers(1)
        .master_tables("[cluster]\nreplicas = 1")
        .start();
    let s3 = Gateway::start(&cluster, &["--memory", &memory.to_string()]);
    s3.create_bucket("data");
    let idle = s3.peak_memory();
    let header = format!("{length:x}\r\n");
    let trailer = |crc: u32| {
        format!(
            "\r\n0\r\nx-amz-checksum-crc32:{}\r\n\r\n",
            BASE64_STANDARD.encode(crc.to_be_bytes())
        )
    };
    let framing = (header.len() + trailer(0).len()) as u64;
    let mut upload = in_chunks(s3.request("PUT", "/data/k").announce(length + framing), length).begin();
    upload.write(header);
    let crc = content::pour(1, length, upload.0.get_mut());
    upload.write(trailer(crc));
    upload.response().ok();

    let mut download = s3.request("GET", "/data/k").begin();
    download.response_head().ok();
    assert_eq!(content::measure_reader(download.0.take(length)), (length, crc));

    let bytes = content::bytes(2, memory / 8);
    std::thread::scope(|scope| {
        for _ in 0..16 {
            scope.spawn(|| {
                let mut upload = s3.request("PUT", "/data/k").announce(memory / 8).begin();
                upload.write(&bytes);
                upload.response().ok();
            });
        }
    });
    let peak = s3.peak_memory();
    eprintln!(
        "the gateway had {} MiB when idle, {} MiB at most",
        idle / MIB,
        peak / MIB
    );
    assert!(peak < idle + memory);
}

#[test]
fn transfers_do_not_notice_a_killed_leader_or_chunkserver() {
    let mut cluster = Cluster::plan().chunkservers(4).start();
    let s3 = Gateway::start(&cluster, &[]);
    s3.create_bucket("data");
    // Each half is more than sockets and read-ahead hold.
    let bytes = content::bytes(1, 40 * MIB);
    let (first, second) = bytes.split_at(bytes.len() / 2);
    put(&s3, "/data/old", &bytes);
    for role in ["chunkserver", "leader"] {
        let path = format!("/data/{role}");
        let files = |name: &str| damage::chunk_files(&cluster.node(name).dir).len();
        let holders = cluster.chunkservers().into_iter().map(|name| (files(&name), name));
        let holders = Vec::from_iter(holders.filter(|(count, _)| *count > 0));
        let mut download = s3.request("GET", "/data/old").begin();
        download.response_head().ok();
        let mut upload = s3.request("PUT", &path).announce(40 * MIB).begin();
        upload.write(first);
        let victim = match role {
            "leader" => cluster.wait_leader(),
            _ => until("a holder of the old object takes part in the upload", DEADLINE, || {
                let grown = holders.iter().find(|(count, name)| files(name) > *count);
                grown.map(|(_, name)| name.clone())
            }),
        };
        cluster.kill(&victim);
        assert!(download.read(40 * MIB) == bytes);
        upload.write(second);
        upload.response().ok();
        assert!(get(&s3, &path).body == bytes);
        cluster.start(&victim);
        cluster.wait_ready();
    }
}

#[test]
fn a_killed_gateway_leaves_no_half_object_and_loses_no_part() {
    let (_cluster, mut s3) = start(&[]);
    put(&s3, "/data/k", "old");
    let bytes = content::bytes(1, 5 * MIB);
    let upload = &begin_upload(&s3, "/data/k");
    let first = put_part(&s3, upload, 1, &bytes);
    let _halves = ["/data/k", &format!("{upload}&partNumber=2")].map(|target| {
        let mut exchange = admitted(s3.request("PUT", target).announce(10 * MIB));
        exchange.write(&bytes);
        exchange
    });
    s3.kill();
    s3.restart();
    assert_eq!(get(&s3, "/data/k").text(), "old");
    assert_eq!(get(&s3, upload).all("PartNumber"), ["1"]);
    complete(&s3, upload, &[&first, &put_part(&s3, upload, 2, "end")]).ok();
    assert!(get(&s3, "/data/k").body == [&bytes[..], b"end"].concat());
}

#[test]
fn a_gateway_that_is_stopped_finishes_its_requests() {
    let (cluster, mut s3) = start(&["--quiet"]);
    let mut running = admitted(s3.request("PUT", "/data/k").announce(4));
    s3.process.signal(Signal::TERM);
    until("the gateway stops listening", DEADLINE, || {
        TcpStream::connect(s3.address).err()
    });
    running.write("last");
    running.response().ok();
    assert!(s3.process.wait(DEADLINE).success());
    assert_eq!(cluster.stat("/s3/data/k").unwrap().length, 4);
    assert!(!s3.process.log().contains(&s3.key.secret));
}

/// The systemd unit restarts a gateway after the exit code 5, but not after 2.
#[test]
fn a_gateway_whose_port_is_taken_asks_to_be_started_again() {
    let (cluster, s3) = start(&[]);
    let exit_code = |address: &str| {
        let gateway = cluster.access().tool(&cluster.program("gabion-s3"));
        gateway.args(["--listen", address]).run().code()
    };
    assert_eq!(exit_code(&s3.address.to_string()), 5);
    assert_eq!(exit_code("no port"), 2);
}
