//! Runs the node service. During an update two of them run on a node, and the one that the socket leads to is in charge.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use gabion_protocol::{durable, process};
use tokio::net::UnixStream;

use super::mounts::Mounts;
use super::records::Records;
use super::service::Node;
use super::takeover::{Takeover, TakeoverArguments};
use crate::busy::Busy;
use crate::grpc::Server;
use crate::kubernetes::Kubernetes;
use crate::reservation::Owner;
use crate::status::{Code, Status, cannot};

/// How often the service looks for mounts without a process.
const POLL: Duration = Duration::from_millis(500);
const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";

#[derive(Debug, clap::Args)]
pub(crate) struct NodeArguments {
    /// Name of this node in Kubernetes
    #[arg(long, value_name = "NAME")]
    node: String,
    /// Directory for the records and keys of mounted volumes; it must outlive this process
    #[arg(long, value_name = "DIR")]
    state: PathBuf,
    /// Socket of the keeper, which is `gabion-mount --keep`
    #[arg(long, value_name = "SOCKET")]
    keeper: PathBuf,
    /// Register with the kubelet that watches this directory
    #[arg(long, value_name = "DIR")]
    registry: Option<PathBuf>,
    #[command(flatten)]
    takeover: TakeoverArguments,
    #[command(flatten)]
    kubernetes: Kubernetes,
}

/// Serves at `socket` until a signal arrives, and then leaves the mounts with the keeper.
pub(crate) async fn run(driver_name: String, socket: PathBuf, arguments: NodeArguments) -> Result<(), Status> {
    let NodeArguments {
        node,
        state,
        keeper,
        registry,
        takeover,
        kubernetes,
    } = arguments;
    durable::create_dir(&state, 0o700).map_err(cannot("create", &state))?;
    let program = std::env::current_exe().map_err(|error| Code::Internal.because(error))?;
    let boot = std::fs::read_to_string(BOOT_ID).map_err(cannot("read", Path::new(BOOT_ID)))?;
    let owner = Owner {
        node,
        boot: boot.trim().to_owned(),
    };
    let mounts = Mounts::new(owner, program.with_file_name("gabion-mount"), keeper, Records(state));
    // The kubelet sends this socket's escaped path as the HTTP authority. That is valid only before an `@`.
    let registration = registry.map(|registry| registry.join(format!("{driver_name}@reg.sock")));
    let node = Arc::new(Node {
        driver_name,
        socket,
        mounts,
        kubernetes,
        busy: Busy::default(),
        measuring: Busy::default(),
    });
    let result = tokio::select! {
        biased;
        stopped = process::stop_requested() => stopped.map_err(|error| Code::Internal.because(error)),
        failed = serve(&node, registration, takeover) => failed,
    };
    node.mounts.park().await;
    result
}

async fn serve(node: &Arc<Node>, registration: Option<PathBuf>, takeover: TakeoverArguments) -> Result<(), Status> {
    let mut takeover = Takeover::new(&node.mounts, takeover);
    loop {
        let server = Server::start(&node.socket, Arc::clone(node))?;
        let _registration = registration
            .as_ref()
            .map(|path| Server::start(path, Arc::clone(node)))
            .transpose()?;
        tracing::info!(socket = %node.socket.display(), "serving");
        while server.is_current() {
            takeover.advance().await?;
            tokio::time::sleep(POLL).await;
        }
        // If the update fails or is rolled back, this service takes the mounts back.
        tracing::info!("a successor has taken over");
        while UnixStream::connect(&node.socket).await.is_ok() {
            tokio::time::sleep(POLL).await;
        }
    }
}
