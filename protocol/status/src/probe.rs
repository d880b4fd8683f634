//! `--probe`: asks a running server whether it is ready, for container images that have no HTTP client.

use std::io::{self, Read as _, Write as _};
use std::net::{TcpStream, ToSocketAddrs as _};
use std::process::ExitCode;
use std::time::Duration;

use gabion_protocol::output::note;
use gabion_protocol::{ErrorCode, WireError};

use crate::settings::HttpSettings;

const TIMEOUT: Duration = Duration::from_secs(5);
const ANSWER_BYTES_MAX: u64 = 16 << 10;

/// Says on standard error whether the server that has these settings is ready. Returns the exit code 0 or 1, the only ones that
/// a container's health check may have.
pub fn probe(settings: &HttpSettings<'_>) -> ExitCode {
    let (text, code) = match readiness(settings) {
        Ok(answer) => (answer, ExitCode::SUCCESS),
        Err(error) => (error.report(), ExitCode::FAILURE),
    };
    note(text);
    code
}

/// Asks the server that has these settings for `/ready`, and returns its answer.
///
/// # Errors
/// [`ErrorCode::Busy`] if it is not ready; [`ErrorCode::Unreachable`] if it does not answer, or another program does;
/// [`ErrorCode::InvalidArgument`] if it has no HTTP port.
fn readiness(settings: &HttpSettings<'_>) -> Result<String, WireError> {
    let name = &settings.name;
    let address = settings.address().ok_or_else(|| {
        WireError::new(ErrorCode::InvalidArgument, format!("{name} has no HTTP port"))
            .help("to use --probe, set `http` to an address such as \"127.0.0.1:7051\"")
    })?;
    let silent = |why: &dyn std::fmt::Display| {
        WireError::new(
            ErrorCode::Unreachable,
            format!("{name} is not responding at {address}: {why}"),
        )
        .help("start the server; if it is already running, check its log")
    };
    let answer = ask(&address).map_err(|error| silent(&error))?;
    let (head, body) = answer.split_once("\r\n\r\n").unwrap_or_default();
    if !body.starts_with(&format!("{name} is ")) {
        return Err(silent(&"a different program is listening on that port"));
    }
    match head.split(' ').nth(1) {
        Some("200") => Ok(body.trim_end().to_owned()),
        _ => Err(WireError::new(ErrorCode::Busy, body.trim_end())),
    }
}

/// Returns the whole answer. In HTTP/1.0 it ends with the connection, so there is nothing to parse.
fn ask(address: &str) -> io::Result<String> {
    let none = Err(io::ErrorKind::AddrNotAvailable.into());
    let mut socket = address.to_socket_addrs()?.fold(none, |socket, address| {
        socket.or_else(|_| TcpStream::connect_timeout(&address, TIMEOUT))
    })?;
    socket.set_read_timeout(Some(TIMEOUT))?;
    socket.write_all(b"GET /ready HTTP/1.0\r\n\r\n")?;
    let mut answer = String::new();
    match socket.take(ANSWER_BYTES_MAX).read_to_string(&mut answer) {
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => Err(io::ErrorKind::TimedOut.into()),
        read => read.map(|_| answer),
    }
}
