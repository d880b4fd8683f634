//! A second cluster, for mirrors. It has one master and one chunkserver, at which the seed's faults are not aimed.

use std::path::Path;
use std::sync::LazyLock;

use gabion_protocol::config::Override;
use gabion_protocol::keys::{Identity, Role, RootKey};
use gabion_simulated_kernel::Host;

use super::configs::{address, raft_address};
use super::nodes::{self, Program, dir, host};
use super::processes::{cut_power, install_disk, start};
use crate::run::ROOT;

const MASTER: &str = "far-m1";
const CHUNKSERVER: &str = "far-c1";
const KEY_FILE: &str = "far-root.key";
const DISK_BYTES: u64 = 8 << 30;

pub(super) static KEY: LazyLock<RootKey> = LazyLock::new(RootKey::random);

pub(crate) fn form() {
    KEY.create(&Path::new(ROOT).join(KEY_FILE))
        .expect("the root key can be written");
    for (name, program) in [
        (MASTER, Program::SecondMaster),
        (CHUNKSERVER, Program::SecondChunkserver),
    ] {
        let server = nodes::add(name, program);
        install_disk(&dir(server), DISK_BYTES);
        start(server);
    }
}

pub(crate) fn cycle_power() {
    let servers = [MASTER, CHUNKSERVER].map(host);
    servers.into_iter().for_each(cut_power);
    servers.into_iter().for_each(start);
}

pub(crate) fn client_config(role: Role, id: &str) -> gabion_client::Config {
    gabion_client::Config::new(
        vec![address(host(MASTER))],
        KEY.issue(&Identity {
            role,
            id: id.to_owned(),
        }),
    )
}

fn overrides(own: &[String]) -> Vec<Override> {
    let key_file = format!("key_file={:?}", Path::new(ROOT).join(KEY_FILE));
    let common = ["http=\"\"", "assume_encrypted=true", "reserve=4MiB", &key_file];
    let settings = own.iter().map(String::as_str).chain(common);
    settings
        .map(|setting| Override::from_flag(setting).expect("a setting is KEY=VALUE"))
        .collect()
}

pub(super) fn master_config(master: Host) -> gabion_master::config::Config {
    let (raft, client) = (raft_address(master), address(master));
    let overrides = overrides(&[
        "id=1".to_owned(),
        "cluster.replicas=1".to_owned(),
        "cluster.default_access=full".to_owned(),
        "cluster.tls=prefer".to_owned(),
        format!("dir={:?}", dir(master)),
        format!("raft_listen={raft:?}"),
        format!("client_listen={client:?}"),
        format!("members=[{{ id = 1, raft = {raft:?}, client = {client:?} }}]"),
    ]);
    gabion_master::config::Config::load(None, &overrides).expect("the master's settings are valid")
}

pub(super) fn chunkserver_config(server: Host) -> gabion_chunkserver::config::Config {
    let overrides = overrides(&[
        format!("name={server}"),
        format!("dirs={:?}", [dir(server)]),
        format!("listen={:?}", address(server)),
        format!("masters={:?}", [address(host(MASTER))]),
    ]);
    gabion_chunkserver::config::Config::load(None, &overrides).expect("the chunkserver's settings are valid")
}
