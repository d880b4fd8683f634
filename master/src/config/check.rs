//! Refuses values that are out of range, and settings that contradict each other.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::net::IpAddr;

use anyhow::{Result, bail, ensure};
use gabion_protocol::config::Size;
use gabion_protocol::limits;
use gabion_protocol::net::names_loopback;
use gabion_protocol::settings::OutOfRange;

use super::{Config, Member};

impl Config {
    /// Checks the settings.
    ///
    /// # Errors
    /// Describes the first invalid setting.
    pub fn check(&self) -> Result<()> {
        ensure!(self.id > 0, "id must be at least 1");
        self.check_key()?;
        self.check_members()?;
        self.check_addresses()?;
        Ok(self.check_ranges()?)
    }

    fn check_key(&self) -> Result<()> {
        match (&self.key_file, self.insecure) {
            (None, false) => bail!(
                "key_file is not set: create a root key with `gabion-master keys new --out root.key`, or set \
                 `insecure = true` to run a test cluster on loopback addresses"
            ),
            (Some(_), true) => {
                bail!("`key_file` and `insecure = true` cannot be used together; remove one of the two settings")
            }
            (Some(_), false) => return Ok(()),
            (None, true) => ensure!(
                self.previous_key_file.is_none(),
                "`previous_key_file` is set without `key_file`; set both, or remove `previous_key_file`"
            ),
        }
        for (key, address) in [
            ("raft_listen", &self.raft_listen),
            ("client_listen", &self.client_listen),
        ] {
            ensure!(
                names_loopback(address),
                "{key} = {address:?} is not a loopback address, and `insecure = true` allows only loopback addresses; \
                 to use this address, remove the `insecure` setting and set `key_file`"
            );
        }
        Ok(())
    }

    fn check_addresses(&self) -> Result<()> {
        let (raft, client) = (&self.raft_listen, &self.client_listen);
        check_address("raft_listen", raft)?;
        check_address("client_listen", client)?;
        if raft == client {
            bail!("raft_listen and client_listen are both {raft:?}: give each its own port");
        }
        for (key, address) in self.advertised() {
            check_address(key, address)?;
            ensure!(
                !host(address).parse().is_ok_and(|ip: IpAddr| ip.is_unspecified()),
                "{key} = {address:?} is not an address that other machines can reach: set it to this machine's host \
                 name or IP address"
            );
        }
        Ok(())
    }

    fn check_members(&self) -> Result<()> {
        let mut seen = BTreeSet::new();
        for Member { id, raft, client } in &self.members {
            check_address(&format!("members entry for master {id}: raft"), raft)?;
            check_address(&format!("members entry for master {id}: client"), client)?;
            for what in [format!("id {id}"), raft.clone(), client.clone()] {
                ensure!(seen.insert(what.clone()), "the members list contains {what} twice");
            }
        }
        let id = self.id;
        ensure!(
            self.join || self.listed().is_some(),
            "the members list does not include this master (id = {id}): add it to the list, or set `join = true` if \
             you are adding this master to a running cluster"
        );
        let listed = self.listed().into_iter().flat_map(|own| [&own.raft, &own.client]);
        for (listed, (key, own)) in listed.zip(self.advertised()) {
            if listed != own {
                bail!("the members list gives {listed:?} as the address of master {id}, but {key} is set to {own:?}");
            }
        }
        Ok(())
    }

    /// Returns this master's Raft address and its client address, each with the key that overrides it.
    fn advertised(&self) -> [(&str, &str); 2] {
        [
            ("raft_advertise", self.raft_address()),
            ("client_advertise", self.client_address()),
        ]
    }

    /// Checks the settings in the tables: the range of each, and their relations.
    pub(crate) fn check_ranges(&self) -> Result<(), OutOfRange> {
        let (size, block) = (self.cluster.chunk_size, Size(limits::BLOCK_BYTES as u64));
        let (min, max) = (Size(limits::CHUNK_BYTES_MIN), Size(limits::CHUNK_BYTES_MAX));
        if !(min..=max).contains(&size) || !size.0.is_multiple_of(block.0) {
            let range = format!("a multiple of {block} from {min} to {max}");
            return out_of_range("cluster.chunk_size", &size, &range);
        }
        self.check_each_range()?;
        let timing = &self.timing;
        if timing.lost < timing.suspect {
            let range = format!("at least timing.suspect, which is {}", timing.suspect);
            return out_of_range("timing.lost", &timing.lost, &range);
        }
        Ok(())
    }
}

/// Returns whether the setting `key` has a part in `error`, which [`Config::check_ranges`] has returned.
pub(crate) fn involves(error: &OutOfRange, key: &str) -> bool {
    error.key == key || (error.key, key) == ("timing.lost", "timing.suspect")
}

/// Refuses the `value` of the setting `key`; `range` says what is possible.
fn out_of_range(key: &'static str, value: &dyn Display, range: &str) -> Result<(), OutOfRange> {
    let (value, range) = (value.to_string(), range.to_owned());
    Err(OutOfRange { key, value, range })
}

fn host(address: &str) -> &str {
    let (host, _) = address.rsplit_once(':').unwrap_or_default();
    host.strip_circumfix('[', ']').unwrap_or(host)
}

fn check_address(key: &str, address: &str) -> Result<()> {
    let rule = format!("{key} = {address:?} must have the form host:port");
    if let Some((scheme, _)) = address.split_once("://") {
        bail!("{rule}; remove \"{scheme}://\"");
    }
    let valid = address.rsplit_once(':').is_some_and(|(host, port)| {
        let bracketed = host.starts_with('[') && host.ends_with(']');
        !host.is_empty() && (bracketed || !host.contains(':')) && port.parse::<u16>().is_ok_and(|port| port > 0)
    });
    ensure!(valid, "{rule}, with a port from 1 to 65535");
    Ok(())
}
