//! Measures what TLS costs: the same uploads, downloads and small files on one cluster, alternately with and without it.

use anyhow::{Result, ensure};
use gabion_client::{Client, ClientTls, Config};
use gabion_protocol::tls::TlsMode;

use crate::data::{Bench, Sizes, Step, row};
use crate::report::{Row, interleave};
use crate::small::{self, Small};

/// What is measured.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Tls {
    #[command(flatten)]
    sizes: Sizes,
    /// Number of small files in each round
    #[arg(long, default_value_t = 20_000)]
    count: u64,
}

const STEPS: [&str; 4] = ["upload", "download", "small files, put", "small files, get"];
const MODES: [TlsMode; 2] = [TlsMode::Off, TlsMode::Prefer];

/// Returns two rows for each step. The ratio is that of TLS to plain.
pub(crate) async fn run(client: &Client, arguments: &Tls) -> Result<Vec<Row>> {
    let operator = client.operator();
    ensure!(
        operator.tls_status().await?.mode == TlsMode::Off && Config::discover()?.tls == ClientTls::Auto,
        "this benchmark turns TLS off for half of its rounds, so it refuses a cluster or client that uses TLS; use \
         --local 3x3"
    );
    let bench = Bench::new(&arguments.sizes)?;
    let run = async |side: usize| {
        operator.set_tls_mode(MODES[side], false, true).await?;
        measure(&bench, arguments.count).await
    };
    let measured = interleave(arguments.sizes.rounds, run).await;
    operator.set_tls_mode(TlsMode::Off, false, true).await?;
    let modes: [_; 2] = measured?;
    let small = arguments.count * small::DEFAULT_BYTES;
    let named = STEPS.into_iter().zip([bench.total(), bench.total(), small, small]);
    let rows = named.enumerate().flat_map(|(step, (name, bytes))| {
        let [plain, tls] = [0, 1].map(|side| Vec::from_iter(modes[side].iter().map(|round| round[step])));
        let plain = row(&format!("{name}, plain"), bytes, &plain, None);
        let tls = row(&format!("{name}, TLS"), bytes, &tls, Some(&plain));
        [plain, tls]
    });
    Ok(rows.collect())
}

/// Runs each of [`STEPS`] once, in the cluster's current mode.
async fn measure(bench: &Bench<'_>, count: u64) -> Result<[Step; STEPS.len()]> {
    let client = crate::connect().await?;
    // This is not timed: the servers replace their connections meanwhile.
    small::run(&client, &Small::of_count(count.div_ceil(10))).await?;
    let (upload, download) = (bench.upload(&client).await?, bench.download(&client).await?);
    bench.remove_remote(&client).await?;
    let rates = small::run(&client, &Small::of_count(count)).await?;
    let [put, get] = [0, 1].map(|step| Step {
        seconds: rates[step].seconds,
        cpu: None,
        client_cpu: None,
    });
    Ok([upload, download, put, get])
}
