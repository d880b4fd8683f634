//! Ranges of IP addresses, for trusted proxies and for the conditions of policies.

use std::net::IpAddr;
use std::str::FromStr;

/// An IPv4 or IPv6 network. A network of one family never contains an address of the other.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Network {
    address: IpAddr,
    /// The number of bits at the end of an address that may have any value.
    host_bits: u32,
}

impl Network {
    pub(crate) fn contains(&self, address: IpAddr) -> bool {
        let difference = match (self.address, address.to_canonical()) {
            (IpAddr::V4(own), IpAddr::V4(other)) => u128::from(own.to_bits() ^ other.to_bits()),
            (IpAddr::V6(own), IpAddr::V6(other)) => own.to_bits() ^ other.to_bits(),
            _ => return false,
        };
        difference.unbounded_shr(self.host_bits) == 0
    }

    /// Whether S3 counts a grant to this network as public, because it is larger than a /8 in IPv4 or a /32 in IPv6.
    pub(crate) fn is_broad(&self) -> bool {
        self.host_bits > if self.address.is_ipv4() { 24 } else { 96 }
    }
}

impl FromStr for Network {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parse = || {
            let mut parts = text.trim().splitn(2, '/');
            let address: IpAddr = parts.next()?.parse().ok()?;
            let bits: u32 = if address.is_ipv4() { 32 } else { 128 };
            let host_bits = bits.checked_sub(parts.next().map_or(Ok(bits), str::parse).ok()?)?;
            let address = if host_bits <= 32 {
                address.to_canonical()
            } else {
                address
            };
            Some(Self { address, host_bits })
        };
        parse().ok_or_else(|| format!("{text:?} is not an IP address or a network such as 192.0.2.0/24"))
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
