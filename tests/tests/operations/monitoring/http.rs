//! Asks the HTTP ports of servers.

use std::collections::BTreeMap;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use gabion_protocol::http_port;
use gabion_tests::{Cluster, DEADLINE, until};

#[derive(Debug)]
pub(crate) struct Answer {
    pub(super) status: u16,
    pub(super) head: String,
    pub(crate) body: String,
}

/// Returns where the server `name` answers HTTP by default.
pub(super) fn address(cluster: &Cluster, name: &str) -> String {
    let default = http_port::of_server(&cluster.node(name).address);
    default.map(|(host, port)| format!("{host}:{port}")).unwrap()
}

/// Sends a request such as `GET /` with these headers; `None` if there is no answer.
pub(super) fn send(address: &str, request: &str, headers: &[&str]) -> Option<Answer> {
    let mut socket = TcpStream::connect(address).ok()?;
    socket.set_read_timeout(Some(DEADLINE)).ok()?;
    let headers: String = headers.iter().flat_map(|header| [header, "\r\n"]).collect();
    socket
        .write_all(format!("{request} HTTP/1.0\r\n{headers}\r\n").as_bytes())
        .ok()?;
    let mut answer = String::new();
    socket.read_to_string(&mut answer).ok()?;
    let (head, body) = answer.split_once("\r\n\r\n")?;
    Some(Answer {
        status: head.split(' ').nth(1)?.parse().ok()?,
        head: head.to_owned(),
        body: body.to_owned(),
    })
}

/// Waits until the server `name` answers `path` with `status` and all of `words`.
#[track_caller]
pub(crate) fn shows(cluster: &Cluster, name: &str, path: &str, status: u16, words: &[&str]) -> Answer {
    until(
        &format!("{name} answers {path} with {status} and {words:?}"),
        DEADLINE,
        || {
            let answer = send(&address(cluster, name), &format!("GET {path}"), &[])?;
            (answer.status == status && words.iter().all(|word| answer.body.contains(word))).then_some(answer)
        },
    )
}

/// Returns the values of the server `name` by series.
pub(crate) fn metrics(cluster: &Cluster, name: &str) -> BTreeMap<String, f64> {
    let text = shows(cluster, name, "/metrics", 200, &[]).body;
    let samples = text.lines().filter(|line| !line.starts_with('#'));
    let samples = samples.map(|line| line.rsplit_once(' ').unwrap());
    samples
        .map(|(series, value)| (series.to_owned(), value.parse().unwrap()))
        .collect()
}
