//! What the types of the settings cannot refuse: values out of range, and settings that contradict each other.

use std::collections::BTreeSet;
use std::fmt::Display;

use gabion_protocol::config::Size;
use gabion_protocol::limits;
use gabion_protocol::settings::OutOfRange;

use super::Config;

/// A setting that cannot be.
#[derive(Debug, thiserror::Error)]
pub enum CheckError {
    /// The id is 0.
    #[error("id must be at least 1")]
    Id,
    /// No key, and not said to run without one.
    #[error(
        "key_file is not set: create a root key with `gabion-master keys new --out root.key`, or set `insecure = \
         true` to run a test cluster on loopback addresses"
    )]
    NoKey,
    /// A key and `insecure` exclude each other.
    #[error("`key_file` and `insecure = true` cannot be used together; remove one of the two settings")]
    KeyAndInsecure,
    /// There is a previous root key, but no current one.
    #[error("`previous_key_file` is set without `key_file`; set both, or remove `previous_key_file`")]
    PreviousKeyAlone,
    /// Without a key only loopback is safe.
    #[error(
        "{key} = {address:?} is not a loopback address, and `insecure = true` allows only loopback addresses; to use \
         this address, remove the `insecure` setting and set `key_file`"
    )]
    InsecureAddress {
        /// Which setting.
        key: &'static str,
        /// Its value.
        address: String,
    },
    /// Not `host:port`.
    #[error("{key} = {address:?} must have the form host:port, with a port from 1 to 65535")]
    Address {
        /// Which setting.
        key: String,
        /// Its value.
        address: String,
    },
    /// A URL instead of `host:port`.
    #[error("{key} = {address:?} must have the form host:port; remove \"{scheme}://\"")]
    Url {
        /// Which setting.
        key: String,
        /// Its value.
        address: String,
        /// What stands before `://`.
        scheme: String,
    },
    /// Nobody can connect to the unspecified address.
    #[error(
        "{key} = {address:?} is not an address that other machines can reach: set it to this machine's host name or IP \
         address"
    )]
    Unspecified {
        /// Which setting.
        key: &'static str,
        /// Its value.
        address: String,
    },
    /// The two listeners are one.
    #[error("raft_listen and client_listen are both {0:?}: give each its own port")]
    SameAddress(String),
    /// Named twice in the member list.
    #[error("the members list contains {what} twice")]
    Duplicate {
        /// Which id or address.
        what: String,
    },
    /// The list does not name this master.
    #[error(
        "the members list does not include this master (id = {id}): add it to the list, or set `join = true` if you \
         are adding this master to a running cluster"
    )]
    NotMember {
        /// Its id.
        id: u64,
    },
    /// The list and the settings disagree.
    #[error("the members list gives {listed:?} as the address of master {id}, but {key} is set to {own:?}")]
    OtherAddress {
        /// Its id.
        id: u64,
        /// Which setting.
        key: &'static str,
        /// What the list says.
        listed: String,
        /// What the setting says.
        own: String,
    },
    /// Out of range.
    #[error(transparent)]
    Range(#[from] OutOfRange),
}

impl Config {
    /// Checks what types cannot.
    ///
    /// # Errors
    /// [`CheckError`] for the first setting that cannot be.
    pub fn check(&self) -> Result<(), CheckError> {
        if self.id == 0 {
            return Err(CheckError::Id);
        }
        self.check_key()?;
        self.check_members()?;
        self.check_addresses()?;
        Ok(self.check_ranges()?)
    }

    fn check_key(&self) -> Result<(), CheckError> {
        match (&self.key_file, self.insecure) {
            (None, false) => return Err(CheckError::NoKey),
            (Some(_), true) => return Err(CheckError::KeyAndInsecure),
            (Some(_), false) => return Ok(()),
            (None, true) if self.previous_key_file.is_some() => return Err(CheckError::PreviousKeyAlone),
            (None, true) => {}
        }
        for (key, address) in [
            ("raft_listen", &self.raft_listen),
            ("client_listen", &self.client_listen),
        ] {
            if !is_loopback(address) {
                return Err(CheckError::InsecureAddress {
                    key,
                    address: address.clone(),
                });
            }
        }
        Ok(())
    }

    fn check_addresses(&self) -> Result<(), CheckError> {
        check_address("raft_listen", &self.raft_listen)?;
        check_address("client_listen", &self.client_listen)?;
        if self.raft_listen == self.client_listen {
            return Err(CheckError::SameAddress(self.raft_listen.clone()));
        }
        for (key, address) in [
            ("raft_advertise", self.raft_address()),
            ("client_advertise", self.client_address()),
        ] {
            check_address(key, address)?;
            if host(address).is_some_and(|host| host.parse().is_ok_and(|ip: std::net::IpAddr| ip.is_unspecified())) {
                return Err(CheckError::Unspecified {
                    key,
                    address: address.to_owned(),
                });
            }
        }
        Ok(())
    }

    fn check_members(&self) -> Result<(), CheckError> {
        let mut seen = BTreeSet::new();
        for member in &self.members {
            check_address(&format!("members entry for master {}: raft", member.id), &member.raft)?;
            check_address(
                &format!("members entry for master {}: client", member.id),
                &member.client,
            )?;
            for what in [format!("id {}", member.id), member.raft.clone(), member.client.clone()] {
                if !seen.insert(what.clone()) {
                    return Err(CheckError::Duplicate { what });
                }
            }
        }
        let Some(own) = self.listed() else {
            return if self.join {
                Ok(())
            } else {
                Err(CheckError::NotMember { id: self.id })
            };
        };
        for (key, listed, own) in [
            ("raft_advertise", &own.raft, self.raft_address()),
            ("client_advertise", &own.client, self.client_address()),
        ] {
            if listed != own {
                return Err(CheckError::OtherAddress {
                    id: self.id,
                    key,
                    listed: listed.clone(),
                    own: own.to_owned(),
                });
            }
        }
        Ok(())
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

fn host(address: &str) -> Option<&str> {
    let (host, _) = address.rsplit_once(':')?;
    Some(host.strip_prefix('[').and_then(|h| h.strip_suffix(']')).unwrap_or(host))
}

/// Whether the address can only be this machine's own. A name is not resolved: what it means may change.
fn is_loopback(address: &str) -> bool {
    host(address)
        .is_some_and(|host| host == "localhost" || host.parse().is_ok_and(|ip: std::net::IpAddr| ip.is_loopback()))
}

fn check_address(key: &str, address: &str) -> Result<(), CheckError> {
    if let Some((scheme, _)) = address.split_once("://") {
        return Err(CheckError::Url {
            key: key.to_owned(),
            address: address.to_owned(),
            scheme: scheme.to_owned(),
        });
    }
    let valid = address.rsplit_once(':').is_some_and(|(host, port)| {
        let bracketed = host.starts_with('[') && host.ends_with(']');
        !host.is_empty() && (bracketed || !host.contains(':')) && port.parse::<u16>().is_ok_and(|port| port > 0)
    });
    if valid {
        return Ok(());
    }
    Err(CheckError::Address {
        key: key.to_owned(),
        address: address.to_owned(),
    })
}
