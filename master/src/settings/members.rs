//! Compares the addresses in a master's configuration with the membership of its cluster.

use std::collections::BTreeMap;

use crate::config::Config;
use gabion_raft::MasterNode;

/// Returns a warning for everything in `config` that differs from `recorded`, the cluster's membership.
pub(crate) fn member_warnings(config: &Config, recorded: &BTreeMap<u64, MasterNode>) -> Vec<String> {
    // This master does not belong to a cluster yet, or not any more.
    let Some(own) = recorded.get(&config.id) else {
        return Vec::new();
    };
    let mut warnings = Vec::new();
    for (kind, configured, advertised, recorded) in [
        ("raft", config.raft_address(), &config.raft_advertise, &own.raft_address),
        (
            "client",
            config.client_address(),
            &config.client_advertise,
            &own.client_address,
        ),
    ] {
        if configured == recorded {
            continue;
        }
        let condition = match advertised {
            Some(_) => String::new(),
            None => {
                format!(
                    " and can no longer reach it at {recorded}. To replace an address that still works, set \
                     {kind}_advertise"
                )
            }
        };
        warnings.push(format!(
            "this master's {kind} address is {configured} in its configuration, but the cluster has recorded \
             {recorded}. The leader will record the new address once it can reach this master at \
             {configured}{condition}"
        ));
    }
    for member in config.members.iter().filter(|member| member.id != config.id) {
        let id = member.id;
        let listed = member.node();
        match recorded.get(&id) {
            None => warnings.push(format!(
                "the members list contains m{id}, which is not a member of the cluster, so the entry is ignored. \
                 If m{id} was removed, delete its entry; if it is a new master, add it with `gabion admin raft add`"
            )),
            Some(node) if *node != listed => warnings.push(format!(
                "the members list gives the addresses of m{id} as ({listed}), but the cluster has recorded ({node}). \
                 The cluster takes these addresses from m{id}'s own configuration, not from this entry. Correct the \
                 entry, unless you are about to move m{id} to the listed addresses"
            )),
            Some(_) => {}
        }
    }
    let is_listed = |id: u64| id == config.id || config.members.iter().any(|member| member.id == id);
    // A master that has joined needs no list.
    let unlisted = recorded
        .iter()
        .filter(|(id, _)| !config.members.is_empty() && !is_listed(**id));
    warnings.extend(unlisted.map(|(id, node)| {
        format!(
            "the members list does not include m{id} ({node}), which is a member of the cluster. Add it to the list"
        )
    }));
    warnings
}
