//! The port at which a server answers HTTP unless its setting `http` names another.
//!
//! It follows the port that the server has for clients, as Redis' cluster bus follows its data port. So several servers on one
//! machine need no further setting, and tools find the port from the addresses that the masters know.

/// How far the HTTP port is above the port for clients. Local clusters of the first release may stand 300 ports apart, with a
/// hundred for each kind of address, so a multiple of 100 would take the ports of a neighbour.
pub const DISTANCE: u16 = 50;

/// Returns the host of `address`, at which a server serves clients, and that server's HTTP port: 7051 for 7001. `None` if there
/// is no such port.
#[must_use]
pub fn of_server(address: &str) -> Option<(&str, u16)> {
    let (host, port) = address.rsplit_once(':')?;
    let port = port.parse::<u16>().ok().filter(|port| *port > 0)?;
    Some((host, port.checked_add(DISTANCE)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_follows_the_port_for_clients() {
        assert_eq!(of_server("m1.example.net:7001"), Some(("m1.example.net", 7051)));
        assert_eq!(of_server("[::1]:7202"), Some(("[::1]", 7252)));
        assert_eq!(of_server("m1:65500"), None);
        assert_eq!(of_server("c1:0"), None);
    }
}
