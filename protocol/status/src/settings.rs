//! The settings of the HTTP port, which both servers have.

use std::net::Ipv4Addr;
use std::path::Path;

use gabion_http::{Acceptor, CertificateFiles};
use gabion_protocol::{ErrorCode, WireError};

use crate::access::{Access, is_loopback};

/// Where a server answers HTTP, and to whom.
#[derive(Debug, Clone)]
pub struct HttpSettings<'a> {
    /// The name of the server: `m1`, `c1`.
    pub name: String,
    /// The setting `http`: `host:port`, or empty for no port.
    pub http: Option<&'a str>,
    /// The setting `http_token_file`.
    pub token_file: Option<&'a Path>,
    /// The setting `http_certificate`.
    pub certificate: Option<&'a Path>,
    /// The setting `http_private_key`.
    pub private_key: Option<&'a Path>,
    /// The setting `allow_http`.
    pub allows_http: bool,
    /// What [`gabion_protocol::http_port`] returns for the address at which the server listens to clients.
    pub default: Option<(&'a str, u16)>,
}

impl HttpSettings<'_> {
    /// Returns the address to listen at; `None` for no port.
    pub(crate) fn address(&self) -> Option<String> {
        if let Some(address) = self.http {
            return (!address.is_empty()).then(|| address.to_owned());
        }
        // Servers that share a machine and a port differ in their loopback addresses.
        let (host, port) = self.default?;
        let host = host.parse().ok().filter(Ipv4Addr::is_loopback);
        Some(format!("{}:{port}", host.unwrap_or(Ipv4Addr::LOCALHOST)))
    }

    /// Checks the settings, and the token and certificate if there are any.
    ///
    /// # Errors
    /// [`ErrorCode::InvalidArgument`] if `http` is no address or is open to other machines without a token, or if only one of
    /// the certificate's two files is set. [`ErrorCode::WrongKey`] if the token or the certificate cannot be used.
    pub fn check(&self) -> Result<(), WireError> {
        self.access()?;
        self.certificate_files()?.as_ref().map_or(Ok(()), Acceptor::check)
    }

    /// Returns the files of the certificate; `None` for plain HTTP, or for no port.
    pub(crate) fn certificate_files(&self) -> Result<Option<CertificateFiles>, WireError> {
        match (self.certificate, self.private_key) {
            _ if self.address().is_none() => Ok(None),
            (None, None) => Ok(None),
            (Some(certificate), Some(key)) => Ok(Some(CertificateFiles {
                certificate: certificate.to_owned(),
                key: key.to_owned(),
            })),
            _ => Err(WireError::new(
                ErrorCode::InvalidArgument,
                "invalid configuration: http_certificate and http_private_key must be set together",
            )
            .help("if one file holds both the certificate and the key, name it in both settings")),
        }
    }

    /// Checks the address and the token, and returns who may read.
    pub(crate) fn access(&self) -> Result<Access, WireError> {
        let Some(address) = self.address() else {
            return Ok(Access::ThisMachine);
        };
        let wrong = |why: &str| {
            let message = format!("invalid configuration: http = {address:?} {why}");
            WireError::new(ErrorCode::InvalidArgument, message)
        };
        let is_valid = address.rsplit_once(':').is_some_and(|(host, port)| {
            !host.is_empty() && !host.contains('/') && port.parse::<u16>().is_ok_and(|port| port > 0)
        });
        match self.token_file {
            _ if !is_valid => Err(wrong("must have the form host:port, with a port from 1 to 65535")
                .help("use an address such as \"127.0.0.1:7051\", or \"\" to disable the HTTP port")),
            Some(file) => Access::by_token_in(file),
            None if is_loopback(&address) => Ok(Access::ThisMachine),
            None => Err(wrong("is not a loopback address, so http_token_file must be set").help(Access::TOKEN_HELP)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings<'a>(http: Option<&'a str>, listen: &'a str) -> HttpSettings<'a> {
        HttpSettings {
            name: "m1".to_owned(),
            http,
            token_file: None,
            certificate: None,
            private_key: None,
            allows_http: false,
            default: gabion_protocol::http_port::of_server(listen),
        }
    }

    #[test]
    fn the_default_is_on_loopback() {
        for listen in ["0.0.0.0:7001", "[::]:7001", "192.0.2.1:7001", "m1.example.net:7001"] {
            assert_eq!(settings(None, listen).address().unwrap(), "127.0.0.1:7051");
        }
        assert_eq!(settings(None, "127.0.0.9:7002").address().unwrap(), "127.0.0.9:7052");
        assert_eq!(settings(Some(""), "127.0.0.1:7001").address(), None);
    }

    #[test]
    fn half_a_certificate_does_not_mean_plain_http() {
        let file = Some(Path::new("http.pem"));
        for (certificate, private_key) in [(file, None), (None, file)] {
            let half = HttpSettings {
                certificate,
                private_key,
                ..settings(None, "127.0.0.1:7001")
            };
            assert!(half.check().unwrap_err().message.contains("set together"));
        }
    }

    #[test]
    fn other_machines_need_a_token() {
        let check = |http| settings(Some(http), "").check().map_err(|error| error.to_string());
        for http in ["", "localhost:1", "[::1]:7051", "127.0.0.1:7051"] {
            assert_eq!(check(http), Ok(()));
        }
        for http in ["0.0.0.0:7051", "[::]:7051", "localhost.example.net:7051"] {
            assert!(check(http).unwrap_err().contains("http_token_file"), "{http}");
        }
        for http in ["7051", ":7051", "localhost:0", "http://localhost:7051"] {
            assert!(check(http).unwrap_err().contains("host:port"), "{http}");
        }
    }
}
