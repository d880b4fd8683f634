//! A Kubernetes API that knows only Secrets.

use std::collections::BTreeMap;
use std::io::{self, BufRead as _, BufReader, Read, Write};
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use parking_lot::Mutex;
use rustls::pki_types::PrivateKeyDer;
use serde_json::{Value, json};
use tempfile::TempDir;

#[derive(Default)]
pub(super) struct Secrets {
    /// The entries of each Secret.
    pub(super) all: BTreeMap<String, Value>,
    /// Whether the next request is carried out, but not answered.
    pub(super) loses_answer: bool,
}

pub(super) struct Api {
    pub(super) secrets: Arc<Mutex<Secrets>>,
    /// The options that lead `gabion-csi` here.
    pub(super) options: Vec<String>,
    _account: TempDir,
}

impl Api {
    pub(super) fn start() -> Self {
        let host = gabion_tests::own_host();
        let listener = std::net::TcpListener::bind((host.as_str(), 0)).expect("a port is free");
        let certified = rcgen::generate_simple_self_signed(vec![host.clone()]).expect("a certificate");
        let account = tempfile::tempdir().expect("a directory");
        std::fs::write(account.path().join("ca.crt"), certified.cert.pem()).expect("a file");
        std::fs::write(account.path().join("token"), "token\n").expect("a file");
        let key = PrivateKeyDer::Pkcs8(certified.signing_key.serialize_der().into());
        #[allow(deprecated, reason = "the tests have only one provider")]
        let config = rustls::ServerConfig::builder().with_no_client_auth();
        let config = Arc::new(
            config
                .with_single_cert(vec![certified.cert.der().clone()], key)
                .expect("the key fits"),
        );
        let options = vec![
            "--namespace=test".to_owned(),
            format!("--api-host={host}"),
            format!("--api-port={}", listener.local_addr().expect("it listens").port()),
            format!("--service-account={}", account.path().display()),
        ];
        let secrets = Arc::new(Mutex::new(Secrets::default()));
        let served = Arc::clone(&secrets);
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let session = rustls::ServerConnection::new(Arc::clone(&config)).expect("a session");
                // Tests kill the caller.
                let _ = stream
                    .set_nodelay(true)
                    .and_then(|()| answer(rustls::StreamOwned::new(session, stream), &served));
            }
        });
        Self {
            secrets,
            options,
            _account: account,
        }
    }

    /// Returns the key in the Secret `name`.
    pub(super) fn key(&self, name: &str) -> Option<String> {
        Some(self.secrets.lock().all.get(name)?["key"].as_str()?.to_owned())
    }
}

fn answer(stream: impl Read + Write, secrets: &Mutex<Secrets>) -> io::Result<()> {
    let (mut stream, mut head) = (BufReader::new(stream), String::new());
    while stream.read_line(&mut head)? > 2 {}
    let length = head
        .lines()
        .find_map(|line| line.strip_prefix("content-length: ")?.parse::<usize>().ok());
    let mut body = vec![0; length.unwrap_or(0)];
    stream.read_exact(&mut body)?;
    let body: Value = serde_json::from_slice(&body).unwrap_or_default();
    let (method, rest) = head.split_once(" /api/v1/namespaces/test/secrets").unwrap_or_default();
    let named = rest.split([' ', '/']).nth(1).unwrap_or_default();
    let name = body["metadata"]["name"].as_str().unwrap_or(named);

    let (mut secrets, mut data) = (secrets.lock(), json!({}));
    let status = match (method, secrets.all.get(name).cloned()) {
        _ if !head.contains("authorization: Bearer token\r\n") => 401,
        ("POST", Some(_)) => 409,
        ("POST", None) | ("PUT", Some(_)) => {
            secrets.all.insert(name.to_owned(), body["stringData"].clone());
            200
        }
        ("DELETE", _) => secrets.all.remove(name).map_or(404, |_| 200),
        ("GET", Some(entries)) => {
            data["key"] = STANDARD.encode(entries["key"].as_str().unwrap_or_default()).into();
            200
        }
        _ => 404,
    };
    if std::mem::take(&mut secrets.loses_answer) {
        return Ok(());
    }
    let body = json!({ "data": data }).to_string();
    let response = format!("HTTP/1.1 {status} \r\ncontent-length: {}\r\n\r\n{body}", body.len());
    stream.get_mut().write_all(response.as_bytes())?;
    stream.get_mut().flush()
}
