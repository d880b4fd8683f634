//! Measures small files: written with all their replicas synced, and read back verified.

use anyhow::{Result, ensure};
use gabion_client::{Client, Config, FsPath};
use gabion_protocol::config::Size;

use crate::files::{self, file, in_directory};
use crate::rates::{self, Rates};

/// The default size of a file, bytes.
pub(crate) const DEFAULT_BYTES: u64 = 4 << 10;
/// The default number of clients.
pub(crate) const DEFAULT_CLIENTS: usize = 64;
/// The default number of sessions that the clients share.
pub(crate) const DEFAULT_SESSIONS: usize = 4;

/// What is measured.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Small {
    /// Size of each file
    #[arg(long, default_value_t = Size(DEFAULT_BYTES))]
    size: Size,
    /// Number of files
    #[arg(long, default_value_t = 5000)]
    count: u64,
    /// Number of concurrent clients, each with one file in flight
    #[arg(long, default_value_t = DEFAULT_CLIENTS)]
    clients: usize,
    /// Number of sessions to spread the clients over; each session has its own connections
    #[arg(long, default_value_t = DEFAULT_SESSIONS)]
    sessions: usize,
}

impl Small {
    /// Returns the default measurement with `count` files.
    pub(crate) fn of_count(count: u64) -> Self {
        Self {
            size: Size(DEFAULT_BYTES),
            count,
            clients: DEFAULT_CLIENTS,
            sessions: DEFAULT_SESSIONS,
        }
    }
}

/// Writes the files, reads them back, and removes them.
pub(crate) async fn run(client: &Client, arguments: &Small) -> Result<Vec<Rates>> {
    ensure!(
        arguments.size.0 <= 64 << 20,
        "--size must be at most 64 MiB; use the write and read benchmarks for larger files"
    );
    ensure!(
        arguments.count > 0 && arguments.clients > 0,
        "--count and --clients must be at least 1"
    );
    in_directory(client, "small", async |top| steps(top, arguments).await).await
}

/// Writes the files below `top` and reads them back.
async fn steps(top: &FsPath, arguments: &Small) -> Result<Vec<Rates>> {
    let clients = rates::connect_many(&Config::discover()?, arguments.clients, arguments.sessions).await?;
    let (in_top, length) = (top.clone(), arguments.size.0);
    let put = files::put_many("put", &clients, top, arguments.count, length).await?;
    let get = rates::drive("get", &clients, arguments.count, move |client, number| {
        let path = file(&in_top, number);
        async move {
            let bytes = client.read(&path).await?;
            assert_eq!(bytes.len() as u64, length, "a file is whole");
            Ok(())
        }
    });
    Ok(vec![put, get.await?])
}
