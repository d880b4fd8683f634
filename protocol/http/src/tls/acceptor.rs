//! Performs TLS handshakes with the current certificate, and watches its files.

use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, SyncSender};
use std::time::Duration;

use jiff::Timestamp;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use super::certificate::Certificate;
use super::files::CertificateFiles;
use super::renewal::{Change, Reminder, Renewal};
use gabion_protocol::{ErrorCode, WireError};

/// How often the files are read. Comparing their contents notices every kind of change, including a swapped symlink further
/// up the path and a change on a network file system, which inotify misses.
const POLL_PERIOD: Duration = Duration::from_secs(1);
/// The most that a connection holds for a client that does not read.
const SEND_BYTES_MAX: usize = 64 << 10;

/// The buffers that TLS adds to a connection, at most. Besides the bytes to send, rustls holds up to 64 KiB that it has not
/// decrypted yet, and two decrypted records of 16 KiB.
pub const CONNECTION_BYTES: usize = SEND_BYTES_MAX + (96 << 10);

/// Turns connections into TLS 1.2 or 1.3 connections for HTTP/1.1. It follows changes to the certificate's files until its
/// last clone is dropped. Connections that are already open are not affected by such a change.
#[derive(Debug, Clone)]
pub struct Acceptor {
    current: Arc<Mutex<Certificate>>,
    /// Nothing is sent. The watching thread ends when the channel closes.
    _watching: SyncSender<()>,
}

impl Acceptor {
    /// Loads the certificate, without blocking the runtime. A certificate that has expired or is not valid yet is used anyway,
    /// and an error is logged.
    ///
    /// # Errors
    /// [`ErrorCode::WrongKey`] if a file cannot be used, with its name and the cause.
    pub async fn open(files: CertificateFiles) -> Result<Self, WireError> {
        let opening = tokio::task::spawn_blocking(move || Self::open_blocking(files));
        opening.await.map_err(|error| cannot_watch(&error))?
    }

    /// Checks that `files` hold a certificate that is valid now, with its private key. This blocks while it reads them.
    ///
    /// # Errors
    /// As [`Self::open`], and also if the certificate has expired or is not valid yet.
    pub fn check(files: &CertificateFiles) -> Result<(), WireError> {
        Certificate::parse(files, &files.read()?)?.check_dates(files, Timestamp::now())
    }

    fn open_blocking(files: CertificateFiles) -> Result<Self, WireError> {
        let contents = files.read()?;
        let certificate = Certificate::parse(&files, &contents)?;
        // This is no error, because Kubernetes mounts secrets with the mode 0644 by default.
        if std::fs::metadata(&files.key).is_ok_and(|key| key.permissions().mode() & 0o004 != 0) {
            tracing::warn!(file = ?files.key, "all users can read the private key for HTTPS; run `chmod o=` on the file");
        }
        let current = Arc::new(Mutex::new(certificate.clone()));
        let renewal = Renewal::new(files.clone(), contents, certificate);
        let (watching, stop) = mpsc::sync_channel(0);
        let shared = Arc::clone(&current);
        // The thread is never joined, so a file system that hangs cannot delay the server's shutdown.
        std::thread::Builder::new()
            .name("certificate".to_owned())
            .spawn(move || watch(&files, renewal, &shared, &stop))
            .map_err(|error| cannot_watch(&error))?;
        Ok(Self {
            current,
            _watching: watching,
        })
    }

    /// Performs the server's side of a handshake on `socket`. The caller limits the number of concurrent handshakes.
    ///
    /// Writes to the returned stream are buffered until it is flushed. Shutting it down sends `close_notify`.
    ///
    /// # Errors
    /// If the handshake fails; [`io::ErrorKind::TimedOut`] if it takes longer than `timeout`.
    pub(crate) async fn accept<S>(&self, socket: S, timeout: Duration) -> io::Result<TlsStream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let acceptor = TlsAcceptor::from(Arc::clone(&self.current.lock().config));
        let handshake = acceptor.accept_with(socket, |connection| connection.set_buffer_limit(Some(SEND_BYTES_MAX)));
        tokio::time::timeout(timeout, handshake).await?
    }

    /// Returns the time at which the certificate in use expires.
    #[must_use]
    pub fn expiry(&self) -> Timestamp {
        self.current.lock().not_after
    }
}

fn cannot_watch(error: &dyn std::error::Error) -> WireError {
    let message = format!("cannot start a thread to read the certificate: {error}");
    WireError::new(ErrorCode::Internal, message)
}

fn watch(files: &CertificateFiles, mut renewal: Renewal, current: &Mutex<Certificate>, stop: &Receiver<()>) {
    let file = &files.certificate;
    loop {
        match renewal.reminder(Timestamp::now()) {
            Some(Reminder::ExpiresSoon(expiry)) => {
                tracing::warn!(?file, %expiry, "the HTTPS certificate expires soon; renew it");
            }
            Some(Reminder::Invalid(error)) => {
                let help = error.help.as_deref();
                tracing::error!(%error, help, "clients will reject the HTTPS certificate");
            }
            None => {}
        }
        if stop.recv_timeout(POLL_PERIOD) != Err(RecvTimeoutError::Timeout) {
            return;
        }
        match renewal.observe(files.read(), Timestamp::now()) {
            Some(Change::Accepted(certificate)) => {
                let expiry = certificate.not_after;
                *current.lock() = certificate;
                tracing::info!(?file, %expiry, "reloaded the HTTPS certificate");
            }
            Some(Change::Rejected(error)) => {
                let help = error.help.as_deref();
                tracing::error!(%error, help, "cannot reload the HTTPS certificate, so the previous one stays in use");
            }
            None => {}
        }
    }
}
