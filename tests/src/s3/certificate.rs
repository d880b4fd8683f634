//! Certificates for a gateway that serves HTTPS.

use std::fs;
use std::path::{Path, PathBuf};

use rcgen::{CertificateParams, KeyPair, SanType};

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
    /// Writes a new certificate for the host `names` over any that `directory` has.
    ///
    /// # Panics
    /// If the files cannot be written.
    #[must_use]
    pub fn issue(directory: &Path, names: &[&str]) -> Self {
        // pgBackRest looks for an IP address among the host names too.
        let host_name = |name: &&str| SanType::DnsName((*name).try_into().expect("the name is ASCII"));
        let mut parameters = CertificateParams::default();
        parameters.subject_alt_names = names.iter().map(host_name).collect();
        let key = KeyPair::generate().expect("the system has random numbers");
        let issued = parameters.self_signed(&key).expect("the parameters are valid");
        let (file, key_file) = (directory.join("s3.crt"), directory.join("s3.key"));
        fs::create_dir_all(directory)
            .and_then(|()| fs::write(&key_file, key.serialize_pem()))
            .and_then(|()| fs::write(&file, issued.pem()))
            .expect("the directory is writable");
        Self {
            file,
            der: issued.der().to_vec(),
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
