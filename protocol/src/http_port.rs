//! The port at which a server answers HTTP unless its setting `http` names another.
//!
//! It follows the port that the server has for clients, as Redis' cluster bus follows its data port. So several servers on one
//! machine need no further setting, and tools find the port from the addresses that the masters know.

/// Returns the host of `address`, at which a master serves clients, and that master's HTTP port: 7301 for 7001. `None` if there
/// is no such port.
#[must_use]
pub fn of_master(address: &str) -> Option<(&str, u16)> {
    above(address, 300)
}

/// As [`of_master`], for a chunkserver: 7401 for 7201.
#[must_use]
pub fn of_chunkserver(address: &str) -> Option<(&str, u16)> {
    above(address, 200)
}

fn above(address: &str, distance: u16) -> Option<(&str, u16)> {
    let (host, port) = address.rsplit_once(':')?;
    let port = port.parse::<u16>().ok().filter(|port| *port > 0)?;
    Some((host, port.checked_add(distance)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_follows_the_port_for_clients() {
        assert_eq!(of_master("m1.example.net:7001"), Some(("m1.example.net", 7301)));
        assert_eq!(of_chunkserver("[::1]:7202"), Some(("[::1]", 7402)));
        assert_eq!(of_master("m1:65400"), None);
        assert_eq!(of_chunkserver("c1:0"), None);
    }
}
