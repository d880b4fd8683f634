//! A mount in the role of a file server: ACLs, users from a directory service, and Samba and NFS with the configurations of
//! `docs/use/file-server.md`.

mod acls;
mod inheritance;
mod kernel_clients;
mod positions;
mod samba;
mod users;

use gabion_tests::command::Tool;
use gabion_tests::mount::Mount;
use gabion_tests::{Cluster, skip};

use crate::operations::monitoring::http::metrics;

const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/mount/file_server");

fn test_name() -> String {
    std::thread::current().name().unwrap().to_owned()
}

fn servers() -> std::path::PathBuf {
    std::env::var_os("GABION_TEST_FILE_SERVERS").unwrap_or_default().into()
}

/// Returns whether `ops/test` has unpacked the servers. If not, it says that the test is skipped.
fn has_servers() -> bool {
    let has_servers = servers().join("installed").exists();
    if !has_servers {
        skip::skip(
            &test_name(),
            "needs Samba, OpenLDAP and the NFS tools, which ops/test unpacks on Debian",
        );
    }
    has_servers && gabion_tests::mount::is_possible(&["unshare", "ip"])
}

/// Returns a shell that runs `script` on a machine of its own, which `machine.sh` describes. `namespaces` are further options for
/// `unshare`.
fn on_machine(mount: &Mount, namespaces: &str, script: &str) -> Tool {
    let enter = format!(
        r#"chmod 755 $M/.. && export -f fails soon && exec 9</proc/self/ns/net
        exec unshare --mount --pid --uts --fork --kill-child --mount-proc {namespaces} bash -euxo pipefail -c ". $FOLDER/machine.sh; $SCRIPT""#
    );
    let modules = std::env::var_os("GABION_TEST_MODULES").unwrap_or_default();
    mount
        .shell(&enter)
        .env("SERVERS", servers())
        .env("MODULES", modules)
        .env("FOLDER", FOLDER)
        .env("SCRIPT", script)
}

/// Returns how many queries the only master has answered.
fn queries(cluster: &Cluster) -> f64 {
    metrics(cluster, "m1")[r#"gabion_master_request_duration_seconds_count{operation="query"}"#]
}

/// Returns a cluster with one master and one chunkserver.
fn small_cluster() -> Cluster {
    Cluster::plan()
        .masters(1)
        .chunkservers(1)
        .master_tables("[cluster]\nreplicas = 1")
        .start()
}
