//! The configuration of each host, which passes through the same checks as an operator's.

use std::path::Path;

use gabion_protocol::config::Override;
use gabion_protocol::keys::{Identity, Role};
use gabion_simulated_kernel::Host;

use super::nodes::{self, dir, disks, host, masters, number, root_key, shape};
use crate::run::ROOT;

/// Returns where clients reach a master or a chunkserver.
pub(crate) fn address(server: Host) -> String {
    format!("{}:7000", server.ip())
}

pub(crate) fn raft_address(master: Host) -> String {
    format!("{}:7100", master.ip())
}

/// Changes a setting of one server, from its next start on.
pub(crate) fn set(server: Host, setting: &str) {
    nodes::with(server, |node| node.settings.push(setting.to_owned()));
}

fn master_addresses() -> Vec<String> {
    masters().into_iter().map(address).collect()
}

fn overrides(server: Host, basic: Vec<String>, of_shape: Vec<String>) -> Vec<Override> {
    let own = nodes::with(server, |node| node.settings.clone());
    let settings = [vec!["http=\"\"".to_owned()], basic, of_shape, own].concat();
    settings
        .iter()
        .map(|setting| Override::from_flag(setting).expect("a setting is KEY=VALUE"))
        .collect()
}

pub(super) fn master_config(master: Host) -> gabion_master::config::Config {
    let member = |id| {
        let founder = host(&format!("m{id}"));
        format!(
            "{{ id = {id}, raft = {:?}, client = {:?} }}",
            raft_address(founder),
            address(founder)
        )
    };
    let basic = vec![
        format!("id={}", number(master)),
        format!("dir={:?}", dir(master)),
        format!("key_file={:?}", Path::new(ROOT).join("root.key")),
        // Otherwise a run would depend on the disks of the real machine.
        "assume_encrypted=true".to_owned(),
        "cluster.default_access=full".to_owned(),
        format!("raft_listen={:?}", raft_address(master)),
        format!("client_listen={:?}", address(master)),
        if number(master) > shape().masters {
            "join=true".to_owned()
        } else {
            format!(
                "members=[{}]",
                Vec::from_iter((1..=shape().masters).map(member)).join(", ")
            )
        },
    ];
    let overrides = overrides(master, basic, shape().master_settings);
    let mut config = gabion_master::config::Config::load(None, &overrides).expect("the master's settings are valid");
    config.begins_at_previous_level = shape().begins_at_previous_level;
    config
}

pub(super) fn chunkserver_config(server: Host) -> gabion_chunkserver::config::Config {
    let mut basic = vec![
        format!("name={server}"),
        format!("dirs={:?}", disks(server)),
        format!("key_file={:?}", Path::new(ROOT).join(format!("{server}.key"))),
        // Otherwise a run would depend on the disks of the real machine.
        "assume_encrypted=true".to_owned(),
        format!("listen={:?}", address(server)),
        format!("masters={:?}", master_addresses()),
    ];
    basic.extend(
        number(server)
            .checked_rem(shape().racks)
            .map(|rack| format!("rack=r{rack}")),
    );
    basic.extend(class_settings(server));
    let overrides = overrides(server, basic, shape().chunkserver_settings);
    gabion_chunkserver::config::Config::load(None, &overrides).expect("the chunkserver's settings are valid")
}

fn class_settings(server: Host) -> [String; 2] {
    let (mut ssds, mut hdds) = (Vec::new(), Vec::new());
    for (dir, position) in disks(server)
        .into_iter()
        .zip((number(server) as usize - 1) * shape().disks..)
    {
        match position.checked_rem(shape().ssd_every) {
            Some(0) => ssds.push(dir),
            Some(_) => hdds.push(dir),
            None => {}
        }
    }
    [format!("ssd_dirs={ssds:?}"), format!("hdd_dirs={hdds:?}")]
}

pub(crate) fn client_config(role: Role, id: &str) -> gabion_client::Config {
    gabion_client::Config::new(
        master_addresses(),
        root_key().issue(&Identity {
            role,
            id: id.to_owned(),
        }),
    )
}
