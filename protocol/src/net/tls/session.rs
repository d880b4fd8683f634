//! One TLS connection. rustls runs the handshake, encrypts and decrypts; this module only moves its bytes.
//!
//! The task that reads a socket and the task that writes it share one [`Session`]. Neither waits while it holds the lock.

use std::io::{self, BufRead as _, IoSlice, Write};
use std::sync::Arc;

use parking_lot::Mutex;
use rustls::pki_types::ServerName;
use rustls::{ClientConnection, Connection, ServerConnection};
use tokio::io::{AsyncReadExt as _, Interest, ReadBuf};
use tokio::net::TcpStream;

use super::config::{own_client_config, own_server_config};
use crate::net::liveness::segments::Sender;

/// The first byte of a TLS connection: the content type of a handshake record. A frame begins with `G`.
pub(in crate::net) const FIRST_BYTE: u8 = 0x16;
/// Bytes that are encrypted or decrypted for one system call. So many stay in a core's cache between the cipher and that call.
pub(in crate::net) const BATCH_BYTES: usize = 128 << 10;
/// The exporter label of RFC 9266.
const BINDING_LABEL: &[u8] = b"EXPORTER-Channel-Binding";

/// A TLS connection whose handshake is complete. Clones share it.
#[derive(Clone)]
pub(in crate::net) struct Session(Arc<Mutex<Connection>>);

impl Session {
    /// Runs the client's side of the handshake.
    pub(in crate::net) async fn connect(socket: &mut TcpStream) -> io::Result<Self> {
        // The name is neither sent nor checked.
        let name = ServerName::from(std::net::Ipv4Addr::UNSPECIFIED);
        let connection = own_client_config().and_then(|config| ClientConnection::new(config, name));
        Self::handshake(connection.map_err(io::Error::other)?.into(), socket).await
    }

    /// Runs the server's side of the handshake.
    pub(in crate::net) async fn accept(socket: &mut TcpStream) -> io::Result<Self> {
        let connection = own_server_config().and_then(ServerConnection::new);
        Self::handshake(connection.map_err(io::Error::other)?.into(), socket).await
    }

    /// Data that arrives together with the end of the handshake stays in the session, and [`Self::decrypt`] returns it.
    async fn handshake(mut connection: Connection, socket: &mut TcpStream) -> io::Result<Self> {
        // The writer sends each batch before it encrypts the next one, so rustls needs no limit of its own.
        connection.set_buffer_limit(None);
        let session = Self(Arc::new(Mutex::new(connection)));
        let mut buffer = vec![0; 4096];
        loop {
            session.send_all(socket).await?;
            if !session.0.lock().is_handshaking() {
                return Ok(session);
            }
            let len = socket.read(&mut buffer).await?;
            if len == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            let mut received = &buffer[..len];
            while !received.is_empty() {
                let fed = feed(&mut session.0.lock(), &mut received);
                if fed.is_err() {
                    // This sends the alert that tells the peer why. The peer may be gone already.
                    let _ = session.send_all(socket).await;
                }
                fed?;
            }
        }
    }

    /// Returns a value that both ends of this connection share, and that no other connection has.
    pub(in crate::net) fn binding(&self) -> io::Result<[u8; 32]> {
        let binding = self.0.lock().export_keying_material([0; 32], BINDING_LABEL, Some(&[]));
        binding.map_err(io::Error::other)
    }

    /// Encrypts all of `data`, and queues the records for [`Self::send`].
    pub(in crate::net) fn encrypt(&self, data: &[IoSlice<'_>]) -> io::Result<()> {
        let taken = self.0.lock().writer().write_vectored(data)?;
        if taken < data.iter().map(|slice| slice.len()).sum() {
            return Err(io::ErrorKind::WriteZero.into());
        }
        Ok(())
    }

    /// Queues the last record of the connection.
    pub(in crate::net) fn close(&self) {
        self.0.lock().send_close_notify();
    }

    /// Returns whether records are waiting to be sent.
    pub(in crate::net) fn has_output(&self) -> bool {
        self.0.lock().wants_write()
    }

    /// Sends as many of the queued records as `sender` takes in one system call.
    pub(in crate::net) async fn send(&self, mut sender: Sender<'_>) -> io::Result<usize> {
        let socket = sender.socket;
        let send = || self.0.lock().write_tls(&mut sender);
        socket.async_io(Interest::WRITABLE, send).await
    }

    /// Sends all queued records.
    pub(in crate::net) async fn send_all(&self, socket: &TcpStream) -> io::Result<()> {
        while self.has_output() {
            self.send(Sender::new(socket)).await?;
        }
        Ok(())
    }

    /// Decrypts `received` into `out`, until one of them is used up. Returns whether the peer has closed the connection.
    pub(super) fn decrypt(&self, received: &mut &[u8], out: &mut ReadBuf<'_>) -> io::Result<bool> {
        let mut connection = self.0.lock();
        while out.remaining() > 0 {
            let mut reader = connection.reader();
            match reader.fill_buf() {
                Ok([]) => return Ok(true),
                Ok(data) => {
                    let len = data.len().min(out.remaining());
                    out.put_slice(&data[..len]);
                    reader.consume(len);
                }
                Err(error) if error.kind() != io::ErrorKind::WouldBlock => return Err(error),
                Err(_) if received.is_empty() => break,
                Err(_) => feed(&mut connection, received)?,
            }
        }
        Ok(false)
    }
}

/// Gives rustls as much of `received` as it takes at one time. `received` must not be empty.
fn feed(connection: &mut Connection, received: &mut &[u8]) -> io::Result<()> {
    if connection.read_tls(received)? == 0 {
        // rustls takes nothing after the peer has closed the connection.
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    let processed = connection.process_new_packets().map(drop);
    processed.map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}
