//! A machine, as an operator names it.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use gabion_protocol::WireError;

use super::invalid;

/// The longest name that DNS allows.
const NAME_BYTES_MAX: usize = 253;

/// A host name in lower case, or an IP address. As text it is safe as a file name and as a word of a shell command.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, derive_more::Display)]
pub(super) enum Host {
    Name(String),
    Ip(IpAddr),
}

impl Host {
    /// Parses a name or an IP address. An IPv6 address may be in brackets.
    pub(super) fn parse(text: &str) -> Result<Self, WireError> {
        let text = text.trim();
        let refuse = |problem: &str, help: &str| Err(invalid(format!("{text:?} {problem}"), help));
        let help = "use host names or addresses that the other machines can reach, for example \
            a.example.net,10.0.0.2,fd00::3";
        let bare = text.strip_circumfix('[', ']');
        match bare.unwrap_or(text).parse::<IpAddr>() {
            Ok(ip) if ip.is_unspecified() || ip.is_multicast() => {
                return refuse("is not the address of a single machine", help);
            }
            Ok(ip) => return Ok(Self::Ip(ip)),
            Err(_) => {}
        }
        if text
            .rsplit_once(':')
            .is_some_and(|(_, port)| port.parse::<u16>().is_ok())
        {
            return refuse(
                "includes a port",
                "omit the port, and use --base-port to choose the ports",
            );
        }
        let name = text.strip_suffix('.').unwrap_or(text).to_ascii_lowercase();
        let is_label = |label: &str| {
            let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
            !label.is_empty() && !label.starts_with('-') && label.bytes().all(is_plain)
        };
        let is_mistyped_address = name.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
        if name.len() > NAME_BYTES_MAX || !name.split('.').all(is_label) || is_mistyped_address {
            return refuse("is neither a host name nor an IP address", help);
        }
        Ok(Self::Name(name))
    }

    pub(super) fn is_loopback(&self) -> bool {
        match self {
            Self::Name(name) => name == "localhost",
            Self::Ip(ip) => ip.is_loopback(),
        }
    }

    /// Returns what a server on this machine binds. That is every interface, because behind NAT a machine does not have the
    /// address that others use, and its own name may resolve to loopback. Names are not resolved here, so `ipv6` decides for them.
    pub(super) fn to_bind(&self, ipv6: bool) -> Self {
        if self.is_loopback() {
            self.clone()
        } else if ipv6 || matches!(self, Self::Ip(IpAddr::V6(_))) {
            Self::Ip(Ipv6Addr::UNSPECIFIED.into())
        } else {
            Self::Ip(Ipv4Addr::UNSPECIFIED.into())
        }
    }

    /// Returns `host:port`.
    pub(super) fn address(&self, port: u16) -> String {
        match self {
            Self::Ip(IpAddr::V6(ip)) => format!("[{ip}]:{port}"),
            _ => format!("{self}:{port}"),
        }
    }
}
