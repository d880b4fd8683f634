//! Transfers on a network that limits each connection.

use std::io::Write as _;
use std::path::Path;

use gabion_client::CreateOptions;
use gabion_simulated_kernel::{Link, now};

use crate::cluster::{self, Machine};
use crate::faults::network::set_links;
use crate::mount::{Mount, OFlags};
use crate::run::ROOT;
use crate::scenarios::data::steps::form;
use crate::workload::path;

const CONNECTION_RATE: u64 = 10_000_000;
const MIB: usize = 1 << 20;
const FILE_MIB: usize = 192;

/// Returns the speed of `transfer`, as a multiple of that of one connection.
async fn speed(transfer: impl Future<Output = ()>) -> f64 {
    let began = now();
    transfer.await;
    (FILE_MIB * MIB) as f64 / (now() - began).as_secs_f64() / CONNECTION_RATE as f64
}

pub(super) async fn one_transfer_outruns_the_limit_on_each_connection() {
    let servers: [_; 3] = form(&["cluster.chunk_size=8MiB"]).await;
    let (machine, mount) = (Machine::start("client").await, Mount::start("mount", "/", |_| ()).await);
    let hosts = [&servers[..], &[machine.host, mount.host]].concat();
    let link = Link {
        bytes_per_second: Some(CONNECTION_RATE),
        ..Link::default()
    };
    set_links(&hosts, &hosts, link);
    let local = Path::new(ROOT).join("source");
    let mut source = std::fs::File::create(&local).expect("the file can be created");
    (0..FILE_MIB).for_each(|number| source.write_all(&vec![number as u8; MIB]).expect("there is space"));

    let upload = speed(machine.run(async move |client| {
        let (file, length) = (std::fs::File::open(local).expect("it exists"), (FILE_MIB * MIB) as u64);
        let stored = client
            .upload_file(&path("/f"), CreateOptions::default(), file, length, |_| ())
            .await;
        assert!(!stored.expect("nothing fails").degraded);
    }));
    let upload = upload.await;
    let download = speed(machine.run(async |client| {
        let mut stream = client.open(&path("/f")).await.expect("it exists").stream();
        for number in 0..FILE_MIB {
            let piece = stream.next().await.expect("nothing fails");
            assert!(piece.is_some_and(|piece| piece == vec![number as u8; MIB]));
        }
    }));
    let download = download.await;
    let file = mount
        .process(0, 0)
        .open("f", OFlags::RDONLY, 0)
        .await
        .expect("it exists");
    let mounted = speed(async {
        for number in 0..FILE_MIB {
            assert!(file.read_at((number * MIB) as u64, MIB).await == Ok(vec![number as u8; MIB]));
        }
    });
    let mounted = mounted.await;
    // An upload takes longer to gather speed, which shows in so short a file.
    assert!(
        upload > 3.5 && download > 5.5 && mounted > 5.5,
        "upload {upload:.1}, download {download:.1}, mount {mounted:.1}"
    );
    let (_, extents) = cluster::admin().locate(&path("/f")).await.expect("it exists");
    assert_eq!(extents.len(), FILE_MIB / 8, "the chunks have kept their length");
}
