//! The two files of a certificate, and the errors that name them.

use std::fmt;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use gabion_protocol::{ErrorCode, WireError, text};

/// The largest file that is read. A chain takes a few kilobytes.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// Where a server finds its certificate. Both paths may name the same file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CertificateFiles {
    /// A PEM file with the server's certificate, followed by any intermediate certificates.
    pub certificate: PathBuf,
    /// A PEM file with the unencrypted private key.
    pub key: PathBuf,
}

/// The bytes of both files. It has no `Debug`, because it holds the private key.
#[derive(PartialEq, Eq)]
pub(super) struct Contents {
    pub(super) certificate: Vec<u8>,
    pub(super) key: Vec<u8>,
}

/// Why a file cannot be used, and what to do about it.
#[derive(Debug)]
pub(super) struct Defect {
    cause: String,
    help: &'static str,
}

impl Defect {
    pub(super) fn new(cause: impl fmt::Display, help: &'static str) -> Self {
        let cause = cause.to_string();
        Self { cause, help }
    }

    fn in_file(self, kind: &str, path: &Path) -> WireError {
        let message = format!("cannot use the {kind} file {}: {}", path.display(), self.cause);
        WireError::new(ErrorCode::WrongKey, text::printable(&message)).help(self.help)
    }
}

impl CertificateFiles {
    pub(super) fn read(&self) -> Result<Contents, WireError> {
        let unreadable = |error| Defect::new(error, "check the path, and that the server's user may read the file");
        Ok(Contents {
            certificate: read(&self.certificate).map_err(|error| self.certificate_error(unreadable(error)))?,
            key: read(&self.key).map_err(|error| self.key_error(unreadable(error)))?,
        })
    }

    pub(super) fn certificate_error(&self, defect: Defect) -> WireError {
        defect.in_file("certificate", &self.certificate)
    }

    pub(super) fn key_error(&self, defect: Defect) -> WireError {
        defect.in_file("private key", &self.key)
    }
}

fn read(path: &Path) -> io::Result<Vec<u8>> {
    if path.as_os_str().is_empty() {
        return Err(io::Error::other("the path is empty"));
    }
    // Opening a pipe would block, and its contents could not be read a second time.
    if !std::fs::metadata(path)?.is_file() {
        return Err(io::Error::other("it is not a regular file"));
    }
    let mut bytes = Vec::new();
    (std::fs::File::open(path)?.take(FILE_BYTES_MAX + 1)).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        let limit = text::size(FILE_BYTES_MAX);
        return Err(io::Error::other(format!("it is larger than {limit}")));
    }
    Ok(bytes)
}
