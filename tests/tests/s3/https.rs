//! A gateway with a certificate serves HTTPS alone, and follows changes of the certificate.

use std::io::{self, Read as _, Write as _};
use std::net::TcpStream;
use std::sync::Arc;

use gabion_tests::s3::{Certificate, Gateway, Request};
use gabion_tests::{DEADLINE, MIB, content, until};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use serde_json::json;

use super::{put, put_policy, start, statement};

const NAMES: [&str; 2] = ["s3.test", "*.s3.test"];

/// Sends a request for the bucket `data` in its host, and returns the whole response. Fails if the gateway does not have
/// the `trusted` certificate, or does not end the connection with `close_notify`.
#[allow(
    deprecated,
    reason = "rustls deprecates ring's provider only because it lacks a post-quantum key exchange"
)]
fn send(s3: &Gateway, trusted: &Certificate, request: Request, body: &[u8]) -> io::Result<Vec<u8>> {
    let mut roots = RootCertStore::empty();
    roots.add(trusted.der.clone().into()).unwrap();
    let config = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
    let config = config.with_safe_default_protocol_versions().unwrap();
    let config = Arc::new(config.with_root_certificates(roots).with_no_client_auth());
    let connection = ClientConnection::new(config, "data.s3.test".try_into().unwrap()).unwrap();
    let mut stream = StreamOwned::new(connection, TcpStream::connect(s3.address)?);
    stream.sock.set_read_timeout(Some(DEADLINE))?;
    let request = request
        .header("host", "data.s3.test")
        .header("connection", "close")
        .body(body);
    stream.write_all(&[request.head().as_bytes(), body].concat())?;
    let mut response = Vec::new();
    stream.read_to_end(&mut response).map(|_| response)
}

#[test]
fn https_counts_as_secure_and_the_certificate_is_reloaded() {
    let (cluster, plain) = start(&[]);
    let directory = tempfile::tempdir().unwrap();
    let first = Certificate::issue(directory.path(), &NAMES);
    let s3 = Gateway::start(&cluster, &[&first.arguments()[..], &["--domain", NAMES[0]]].concat());
    assert!(
        s3.process
            .log()
            .contains(&format!("S3 endpoint: https://{}", s3.address))
    );
    let refusal = s3.request("GET", "/data").fails(400, "InvalidRequest");
    assert!(refusal.one("Message").contains("https://"));

    put(&plain, "/data/k", "");
    let mut insecure = statement("Deny", "*", &["*"], "/*");
    insecure["Condition"] = json!({ "Bool": { "aws:SecureTransport": "false" } });
    put_policy(&plain, &[insecure]).ok();
    let claimed = plain.request("GET", "/data/k").header("x-forwarded-proto", "https");
    claimed.fails(403, "AccessDenied");
    let bytes = content::bytes(1, 2 * MIB);
    assert!(
        send(&s3, &first, s3.request("PUT", "/k"), &bytes)
            .unwrap()
            .starts_with(b"HTTP/1.1 200")
    );
    let read = |trusted| send(&s3, trusted, s3.request("GET", "/k"), b"");
    assert!(read(&first).unwrap().ends_with(&bytes));

    let second = Certificate::issue(directory.path(), &NAMES);
    until("the new certificate is used", DEADLINE, || read(&second).ok());
    assert!(read(&first).is_err());
}

#[test]
fn a_handshake_that_stalls_is_ended() {
    let (cluster, _plain) = start(&[]);
    let directory = tempfile::tempdir().unwrap();
    let certificate = Certificate::issue(directory.path(), &NAMES);
    let s3 = Gateway::start(
        &cluster,
        &[&certificate.arguments()[..], &["--client-timeout", "1s"]].concat(),
    );
    for sent in [&[][..], &[0x16, 3, 1]] {
        let mut socket = TcpStream::connect(s3.address).unwrap();
        socket.set_read_timeout(Some(DEADLINE)).unwrap();
        socket.write_all(sent).unwrap();
        socket.read_to_end(&mut Vec::new()).unwrap();
    }
}
