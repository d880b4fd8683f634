//! Certificates for a gateway that serves HTTPS.

use std::fs;
use std::path::{Path, PathBuf};

/// A self-signed certificate in two files.
#[derive(Debug)]
pub struct Certificate {
    /// The certificate in PEM format, which clients are told to trust.
    pub file: PathBuf,
    /// The certificate in DER format.
    pub der: Vec<u8>,
    key_file: PathBuf,
}

impl Certificate {
    /// Writes a new certificate for `names`, which are host names or IP addresses, over any that `directory` has.
    ///
    /// # Panics
    /// If the files cannot be written.
    #[must_use]
    pub fn issue(directory: &Path, names: &[&str]) -> Self {
        let names = Vec::from_iter(names.iter().map(|name| (*name).to_owned()));
        let issued = rcgen::generate_simple_self_signed(names).expect("the names are valid");
        let (file, key_file) = (directory.join("s3.crt"), directory.join("s3.key"));
        fs::create_dir_all(directory)
            .and_then(|()| fs::write(&key_file, issued.signing_key.serialize_pem()))
            .and_then(|()| fs::write(&file, issued.cert.pem()))
            .expect("the directory is writable");
        Self {
            file,
            der: issued.cert.der().to_vec(),
            key_file,
        }
    }

    /// Returns the arguments with which a gateway uses it.
    ///
    /// # Panics
    /// If its directory has a name that is not UTF-8.
    #[must_use]
    pub fn arguments(&self) -> [&str; 4] {
        let [file, key_file] = [&self.file, &self.key_file].map(|path| path.to_str().expect("the path is UTF-8"));
        ["--tls-certificate", file, "--tls-key", key_file]
    }
}
