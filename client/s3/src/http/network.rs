//! Ranges of IP addresses, for trusted proxies and for the conditions of policies.

use std::net::IpAddr;
use std::str::FromStr;

use ipnet::IpNet;

/// An IPv4 or IPv6 network. A network of one family never contains an address of the other.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Network(IpNet);

impl Network {
    pub(crate) fn contains(&self, address: IpAddr) -> bool {
        self.0.contains(&address.to_canonical())
    }

    /// Whether S3 counts a grant to this network as public, because it is larger than a /8 in IPv4 or a /32 in IPv6.
    pub(crate) fn is_broad(&self) -> bool {
        self.0.prefix_len() < if self.0.addr().is_ipv4() { 8 } else { 32 }
    }
}

impl FromStr for Network {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let network = text
            .trim()
            .parse()
            .or_else(|_| text.trim().parse::<IpAddr>().map(IpNet::from));
        let network =
            network.map_err(|_| format!("{text:?} is not an IP address or a network such as 192.0.2.0/24"))?;
        // IPv4 addresses that are written as IPv6 count as IPv4.
        Ok(Self(match (network.addr().to_canonical(), network.prefix_len()) {
            (address @ IpAddr::V4(_), prefix @ 96..) => IpNet::new_assert(address, prefix - 96),
            _ => network,
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_network_ends_exactly_at_its_prefix() {
        for (text, inside, outside, is_broad) in [
            ("192.0.2.7", "::ffff:192.0.2.7", "192.0.2.6", false),
            (" 192.0.2.200/25\r\n", "192.0.2.128", "192.0.2.127", false),
            ("::ffff:192.0.2.0/120", "192.0.2.255", "192.0.3.0", false),
            ("10.0.0.0/8", "10.255.0.0", "11.0.0.0", false),
            ("10.0.0.0/7", "11.0.0.0", "12.0.0.0", true),
            ("0.0.0.0/0", "255.0.0.0", "::1", true),
            ("2001:DB8::/32", "2001:db8:ffff::1", "2001:db9::", false),
            ("::/0", "ffff::", "192.0.2.1", true),
        ] {
            let network: Network = text.parse().unwrap();
            let found = [inside, outside].map(|address| network.contains(address.parse().unwrap()));
            assert_eq!((found, network.is_broad()), ([true, false], is_broad), "{text}");
        }
        for text in ["", "proxy", "10.0.0.0/33", "10.0.0.0/", "10/8", "10.0.0.*", "::/129"] {
            assert!(text.parse::<Network>().is_err(), "{text}");
        }
    }
}
