//! A blocking loopback connection of the roofline, with or without TLS.
//!
//! It uses rustls with the same cipher as Gabion, and with as few system calls as rustls allows.

use std::io::{self, BufReader, Read, Write};
use std::net::{Ipv4Addr, TcpStream};

use anyhow::Result;
use gabion_protocol::net::{own_client_config, own_server_config};
use rustls::pki_types::ServerName;
use rustls::{ClientConnection, Connection, ServerConnection};

/// Bytes that are encrypted or decrypted for one system call.
const BATCH_BYTES: usize = 128 << 10;

/// One end of a connection.
#[derive(Debug)]
pub(crate) enum Wire {
    Plain(TcpStream),
    /// Without the buffer, rustls would read 4 KiB at a time.
    Encrypted(Box<Connection>, BufReader<TcpStream>),
}

/// Returns whether this process talks to its cluster with TLS.
pub(crate) fn is_cluster_encrypted() -> bool {
    let connections = gabion_protocol::net::Connection::all_dialed();
    connections.iter().any(|connection| connection.peer().is_encrypted)
}

impl Wire {
    /// Returns the end that has dialed `socket`. The handshake blocks until the other end takes part.
    pub(crate) fn dialed(socket: TcpStream, is_encrypted: bool) -> Result<Self> {
        let name = ServerName::from(Ipv4Addr::LOCALHOST);
        let session = || Ok(ClientConnection::new(own_client_config()?, name)?.into());
        Self::new(socket, is_encrypted.then(session))
    }

    /// Returns the end that has accepted `socket`.
    pub(crate) fn accepted(socket: TcpStream, is_encrypted: bool) -> Result<Self> {
        let session = || Ok(ServerConnection::new(own_server_config()?)?.into());
        Self::new(socket, is_encrypted.then(session))
    }

    fn new(mut socket: TcpStream, session: Option<Result<Connection>>) -> Result<Self> {
        socket.set_nodelay(true)?;
        let Some(mut session) = session.transpose()? else {
            return Ok(Self::Plain(socket));
        };
        session.set_buffer_limit(None);
        session.complete_io(&mut socket)?;
        let socket = BufReader::with_capacity(BATCH_BYTES, socket);
        Ok(Self::Encrypted(Box::new(session), socket))
    }

    /// Tells the other end that nothing more will be sent.
    pub(crate) fn finish(&self) -> io::Result<()> {
        let socket = match self {
            Self::Plain(socket) => socket,
            Self::Encrypted(_, socket) => socket.get_ref(),
        };
        socket.shutdown(std::net::Shutdown::Write)
    }
}

impl Read for Wire {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let (session, socket) = match self {
            Self::Plain(socket) => return socket.read(buffer),
            Self::Encrypted(session, socket) => (session, socket),
        };
        while session.wants_read() {
            if session.read_tls(socket)? == 0 {
                return Ok(0);
            }
            session.process_new_packets().map_err(io::Error::other)?;
        }
        session.reader().read(buffer)
    }
}

impl Write for Wire {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let (session, socket) = match self {
            Self::Plain(socket) => return socket.write(bytes),
            Self::Encrypted(session, socket) => (session, socket),
        };
        let taken = session.writer().write(&bytes[..bytes.len().min(BATCH_BYTES)])?;
        while session.wants_write() {
            session.write_tls(socket.get_mut())?;
        }
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
