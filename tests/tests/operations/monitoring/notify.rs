//! `gabion admin notify` reaches commands and webhooks. Its unit tests cover the timing.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpListener;
use std::sync::Arc;

use gabion_tests::process::read_log;
use gabion_tests::{Cluster, DEADLINE, until};
use rustls::pki_types::PrivatePkcs8KeyDer;
use serde_json::Value;

#[test]
fn a_command_hears_of_findings_and_of_an_outage() {
    let plan = Cluster::plan().masters(1);
    let mut cluster = plan.master_tables("[health]\ngrace_max = \"1s\"").prepare();
    let (log, state) = (cluster.scratch("notifications"), cluster.scratch("state"));
    // The first delivery fails.
    let command = r#"mkdir "$LOG.tried" 2>/dev/null && exit 1; echo "$GABION_EVENT $GABION_FINDING $(cat)" >> "$LOG""#;
    let notifier = cluster
        .operator()
        .args(["admin", "notify", "--wait", "2s", "--delay", "1s"]);
    let notifier = notifier.args(["--command", command, "--state"]).arg(&state);
    let _notifier = notifier.env("LOG", &log).start();
    let hears = |words: &str| -> Value {
        until(words, DEADLINE, || {
            let log = read_log(&log);
            serde_json::from_str(log.lines().find_map(|line| line.strip_prefix(words))?).ok()
        })
    };
    assert_eq!(hears("began NO_ANSWER")["finding"]["severity"], "error");
    cluster.start("m1");
    hears("ended NO_ANSWER");
    assert_eq!(hears("began TOO_FEW_SERVERS")["finding"]["meaning"], "Uploads fail.");
    assert!(read_log(&state).contains("TOO_FEW_SERVERS"));
    for name in cluster.chunkservers() {
        cluster.start(&name);
    }
    assert_eq!(hears("ended TOO_FEW_SERVERS")["event"], "ended");
}

/// Answers one HTTPS request with `status`, and returns its head and its body.
fn answer(
    listener: &TcpListener,
    config: &Arc<rustls::ServerConfig>,
    status: &str,
) -> std::io::Result<(String, Value)> {
    let connection = rustls::ServerConnection::new(Arc::clone(config)).unwrap();
    let mut stream = BufReader::new(rustls::StreamOwned::new(connection, listener.accept()?.0));
    let mut head = String::new();
    while stream.read_line(&mut head)? > 2 {}
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
    let mut body = vec![0; length.unwrap().parse().unwrap()];
    stream.read_exact(&mut body)?;
    write!(stream.get_mut(), "HTTP/1.1 {status}\r\ncontent-length: 0\r\n\r\n")?;
    stream.get_mut().flush()?;
    Ok((head, serde_json::from_slice(&body)?))
}

#[test]
fn a_webhook_must_be_trusted_and_must_accept_the_notification() {
    let cluster = Cluster::borrowed();
    let [own, other] = ["own.pem", "other.pem"].map(|name| {
        let issued = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
        std::fs::write(cluster.scratch(name), issued.cert.pem()).unwrap();
        (cluster.scratch(name), issued)
    });
    #[allow(deprecated, reason = "the programs use the same provider")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let key = PrivatePkcs8KeyDer::from(own.1.signing_key.serialize_der());
    let config = rustls::ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![own.1.cert.der().clone()], key.into());
    let (config, listener) = (Arc::new(config.unwrap()), TcpListener::bind("127.0.0.1:0").unwrap());
    let url = format!("https://{}/secret?a=b", listener.local_addr().unwrap());
    let server =
        std::thread::spawn(move || ["200 OK", "500 Oops", "200 OK"].map(|status| answer(&listener, &config, status)));
    let test = |ca_file: &std::path::Path| {
        let notify = cluster.operator().args(["admin", "notify", "--test", "--ca-file"]);
        notify.arg(ca_file).env("GABION_WEBHOOK", &url).run()
    };
    test(&other.0).fails(5, &["certificate"]);
    assert!(!test(&own.0).fails(5, &["answered 500"]).stderr.contains("secret"));
    test(&own.0).ok();
    let [untrusted, _, accepted] = server.join().unwrap();
    let (head, body) = accepted.unwrap();
    assert!(untrusted.is_err() && head.starts_with("POST /secret?a=b HTTP/1.1\r\n"));
    assert_eq!(body["event"], "test");
}
