//! Delivers a notification to a webhook. The path of its URL is often a secret, so messages name only the host.

use std::path::Path;
use std::sync::Arc;

use gabion_client::terminal::Failure;
use http_body_util::Full;
use hyper::body::Bytes;
use hyper::{Request, StatusCode, Uri, header};
use hyper_util::rt::TokioIo;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

/// Where Debian, RHEL and SUSE keep the certificates that the system trusts.
const SYSTEM_CERTIFICATES: [&str; 3] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
];

type AnyError = Box<dyn std::error::Error + Send + Sync>;

pub(super) struct Webhook {
    /// The host and the port, as the URL has them.
    authority: String,
    host: String,
    port: u16,
    path_and_query: String,
    tls: Option<TlsConnector>,
}

impl Webhook {
    /// Checks `url`. For HTTPS, it reads the trusted certificates from `ca_file`, or else from the system.
    pub(super) fn new(url: &str, ca_file: Option<&Path>) -> Result<Self, Failure> {
        let invalid = || {
            Failure::usage(
                "the webhook is not an http or https URL without a user name",
                "use a URL such as https://host/path, or --command with curl if the receiver needs a password",
            )
        };
        let uri: Uri = url.parse().map_err(|_| invalid())?;
        let authority = uri.authority().ok_or_else(invalid)?;
        let has_valid_port = authority.port().is_some() || authority.as_str() == authority.host();
        if authority.as_str().contains('@') || authority.host().is_empty() || !has_valid_port {
            return Err(invalid());
        }
        let (port, tls) = match uri.scheme_str() {
            Some("http") => (80, None),
            Some("https") => (443, Some(connector(ca_file)?)),
            _ => return Err(invalid()),
        };
        let query = uri.query().map(|query| format!("?{query}"));
        Ok(Self {
            authority: authority.to_string(),
            host: authority.host().trim_matches(['[', ']']).to_owned(),
            port: authority.port_u16().unwrap_or(port),
            path_and_query: format!("{}{}", uri.path(), query.unwrap_or_default()),
            tls,
        })
    }

    /// Posts `json`. Returns why it was not accepted, if it was not. Redirects are not followed.
    pub(super) async fn post(&self, json: String) -> Result<(), String> {
        match self.connect_and_post(json).await {
            Ok(status) if status.is_success() => Ok(()),
            Ok(status) => Err(format!("{} answered {status}", self.authority)),
            Err(error) => Err(format!("the request to {} failed: {error}", self.authority)),
        }
    }

    async fn connect_and_post(&self, json: String) -> Result<StatusCode, AnyError> {
        let request = Request::post(&self.path_and_query)
            .header(header::HOST, &self.authority)
            .header(header::USER_AGENT, concat!("gabion/", env!("CARGO_PKG_VERSION")))
            .header(header::CONTENT_TYPE, "application/json")
            .body(Full::new(Bytes::from(json)))?;
        let stream = TcpStream::connect((self.host.as_str(), self.port)).await?;
        match &self.tls {
            Some(tls) => {
                let stream = tls.connect(ServerName::try_from(self.host.clone())?, stream).await?;
                exchange(stream, request).await
            }
            None => exchange(stream, request).await,
        }
    }
}

async fn exchange(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    request: Request<Full<Bytes>>,
) -> Result<StatusCode, AnyError> {
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    // If the connection ends without a response, the request fails with the reason.
    let connection = async {
        let _ = connection.await;
        std::future::pending().await
    };
    let response = tokio::select! {
        response = sender.send_request(request) => response?,
        never = connection => never,
    };
    Ok(response.status())
}

fn connector(ca_file: Option<&Path>) -> Result<TlsConnector, Failure> {
    let help = "install the package ca-certificates, or name a file of PEM certificates with --ca-file";
    let system = || SYSTEM_CERTIFICATES.iter().map(Path::new).find(|file| file.exists());
    let missing = || Failure::usage("this system has no trusted certificates", help);
    let file = ca_file.or_else(system).ok_or_else(missing)?;
    let pem = std::fs::read(file).map_err(|error| Failure::local("read", file.display(), &error))?;
    let mut roots = rustls::RootCertStore::empty();
    roots.add_parsable_certificates(CertificateDer::pem_slice_iter(&pem).map_while(Result::ok));
    if roots.is_empty() {
        return Err(Failure::usage(format!("{} has no certificate", file.display()), help));
    }
    #[allow(
        deprecated,
        reason = "the only other provider would add a large C library to the build"
    )]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let config = rustls::ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(Failure::defect)?;
    Ok(Arc::new(config.with_root_certificates(roots).with_no_client_auth()).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_are_split_or_refused_without_being_shown() {
        for (url, expected) in [
            ("http://localhost", ("localhost", 80, "/")),
            ("http://localhost?a", ("localhost", 80, "/?a")),
            ("http://[::1]:81/a/b?c=d", ("::1", 81, "/a/b?c=d")),
        ] {
            let webhook = Webhook::new(url, None).unwrap();
            assert_eq!((&*webhook.host, webhook.port, &*webhook.path_and_query), expected);
        }
        for url in [
            "/secret",
            "localhost/secret",
            "ftp://localhost/secret",
            "http://ann:secret@localhost/",
            "http://localhost:99999/secret",
        ] {
            let refusal = Webhook::new(url, None).err().unwrap();
            assert!(!refusal.report().unwrap().contains("secret"), "{url}");
        }
    }
}
