use std::os::unix::fs::symlink;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use proptest::prelude::*;
use rustls::pki_types::CertificateDer;
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, RootCertStore, SupportedProtocolVersion};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream};
use tokio_rustls::server::TlsStream;
use tokio_rustls::{TlsConnector, client};

use super::certificate::Certificate;
use super::files::Contents;
use super::renewal::{Change, Reminder, Renewal};
use super::*;

const DEADLINE: Duration = Duration::from_secs(60);

/// A self-signed certificate for `localhost`, and its key.
struct Issued {
    der: CertificateDer<'static>,
    certificate: String,
    key: String,
}

/// Creates a certificate that is valid from the start of the year `from` until the start of the year `until`.
fn issue(from: i32, until: i32) -> Issued {
    let mut parameters = rcgen::CertificateParams::new(["localhost".to_owned()]).unwrap();
    parameters.not_before = rcgen::date_time_ymd(from, 1, 1);
    parameters.not_after = rcgen::date_time_ymd(until, 1, 1);
    let key = rcgen::KeyPair::generate().unwrap();
    let certificate = parameters.self_signed(&key).unwrap();
    Issued {
        der: certificate.der().clone(),
        certificate: certificate.pem(),
        key: key.serialize_pem(),
    }
}

impl Issued {
    fn contents(&self) -> Contents {
        contents(&self.certificate, &self.key)
    }

    fn save(&self, directory: &Path) -> CertificateFiles {
        let files = files_in(directory);
        std::fs::create_dir_all(directory).unwrap();
        std::fs::write(&files.certificate, &self.certificate).unwrap();
        std::fs::write(&files.key, &self.key).unwrap();
        files
    }

    fn renewal(&self) -> Renewal {
        Renewal::new(files_in(""), self.contents(), parse(&self.contents()).unwrap())
    }
}

fn files_in(directory: impl AsRef<Path>) -> CertificateFiles {
    CertificateFiles {
        certificate: directory.as_ref().join("tls.crt"),
        key: directory.as_ref().join("tls.key"),
    }
}

fn contents(certificate: impl AsRef<[u8]>, key: impl AsRef<[u8]>) -> Contents {
    Contents {
        certificate: certificate.as_ref().to_vec(),
        key: key.as_ref().to_vec(),
    }
}

fn parse(contents: &Contents) -> Result<Certificate, String> {
    Certificate::parse(&files_in(""), contents).map_err(|error| error.message)
}

fn at(time: &str) -> Timestamp {
    format!("{time}:00Z").parse().unwrap()
}

/// Connects a client that trusts only `issued`, and that prefers HTTP/2.
async fn connect(
    acceptor: &Acceptor,
    issued: &Issued,
    version: &'static SupportedProtocolVersion,
) -> std::io::Result<(client::TlsStream<DuplexStream>, TlsStream<DuplexStream>)> {
    let mut roots = RootCertStore::empty();
    roots.add(issued.der.clone()).unwrap();
    let mut config = ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[version])
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth();
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    let (near, far) = tokio::io::duplex(4096);
    let client = TlsConnector::from(Arc::new(config)).connect("localhost".try_into().unwrap(), near);
    tokio::try_join!(client, acceptor.accept(far, DEADLINE))
}

#[test]
fn pem_is_read_as_people_save_it() {
    let (server, other) = (issue(2020, 2040), issue(2020, 2030));
    let all = [&*server.certificate, &other.certificate, &server.key];
    let text = all.concat();
    let utf16 = |unit: fn(u16) -> [u8; 2]| format!("\u{feff}{text}").encode_utf16().flat_map(unit).collect();
    let variants: [Vec<u8>; 10] = [
        text.clone().into(),
        [all[2], all[0], all[1]].concat().into(),
        text.replace('\n', "\r\n").into(),
        text.replace('\n', " \n    ").into(),
        text.replace('\n', " ").into(),
        all.map(|part| format!("\u{feff}{part}")).concat().into(),
        all.map(str::trim_end).concat().into(),
        [b"Bag Attributes\n  friendlyName: Z\xfcrich\n", text.as_bytes()].concat(),
        utf16(u16::to_le_bytes),
        utf16(u16::to_be_bytes),
    ];
    for (number, file) in variants.iter().enumerate() {
        let chain = pem::certificates(file).unwrap();
        assert_eq!(chain, [server.der.clone(), other.der.clone()], "{number}");
        let certificate = parse(&contents(file, file)).unwrap();
        assert_eq!(certificate.not_after, at("2040-01-01T00:00"), "{number}");
    }
}

#[test]
fn an_error_names_the_file_and_the_cause() {
    let (server, other) = (issue(2020, 2040), issue(2020, 2040));
    let (certificate, key) = (&server.certificate, &server.key);
    let relabelled = |label| key.replace("PRIVATE KEY", label);
    let legacy = key.replacen("KEY-----\n", "KEY-----\nProc-Type: 4,ENCRYPTED\n", 1);
    for (contents, expected) in [
        (contents("\n", key), "tls.crt: it is empty"),
        (contents("hello", key), "tls.crt: it contains no certificate in PEM"),
        (
            contents(key, certificate),
            "tls.crt: it contains no certificate; its first section is PRIVATE KEY",
        ),
        (contents(&server.der, key), "tls.crt: it is binary"),
        (contents(&certificate[..200], key), "tls.crt: it is incomplete"),
        (
            contents(certificate.replacen("MI", "M?", 1), key),
            "tls.crt: a PEM section is damaged",
        ),
        (
            contents(certificate.clone() + &relabelled("CERTIFICATE"), key),
            "tls.crt: certificate 2 in the file",
        ),
        (
            contents(other.certificate.clone() + certificate, key),
            "tls.crt: the private key belongs to certificate 2",
        ),
        (
            contents(certificate, &other.key),
            "tls.crt: the certificate does not match the private key in tls.key",
        ),
        (
            contents(certificate, certificate),
            "tls.key: it contains no private key",
        ),
        (
            contents(certificate, relabelled("ENCRYPTED PRIVATE KEY")),
            "tls.key: the key is encrypted",
        ),
        (contents(certificate, legacy), "tls.key: the key is encrypted"),
        (
            contents(certificate, relabelled("RSA PRIVATE KEY")),
            "tls.key: the key is damaged",
        ),
    ] {
        let error = parse(&contents).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn a_file_that_cannot_be_read_is_named() {
    let directory = tempfile::tempdir().unwrap();
    let files = issue(2020, 9000).save(directory.path());
    Acceptor::check(&files).unwrap();
    let fails_with = |expected: &str| {
        let error = Acceptor::check(&files).unwrap_err().message;
        assert!(
            error.contains(&format!("{}: {expected}", files.key.display())),
            "{error}"
        );
    };
    std::fs::File::create(&files.key).unwrap().set_len(1 << 30).unwrap();
    fails_with("it is larger than 1.0 MiB");
    std::fs::remove_file(&files.key).unwrap();
    fails_with("No such file");
    std::fs::create_dir(&files.key).unwrap();
    fails_with("it is not a regular file");
}

#[test]
fn both_formats_of_time_are_read() {
    for (from, until) in [(1950, 1999), (2000, 2049), (2050, 9999)] {
        let fields = x509::parse(&issue(from, until).der).unwrap();
        let expected = [from, until].map(|year| at(&format!("{year}-01-01T00:00")));
        assert_eq!([fields.not_before, fields.not_after], expected);
    }
    let mut endless = issue(2020, 9999).der.to_vec();
    let start = endless.windows(14).position(|time| time == b"99990101000000").unwrap();
    endless[start..start + 14].copy_from_slice(b"99991231235959");
    assert_eq!(x509::parse(&endless).unwrap().not_after, Timestamp::MAX);
}

proptest! {
    #[test]
    fn a_damaged_certificate_causes_no_panic(place: prop::sample::Index, byte: u8) {
        let mut der = issue(2020, 2060).der.to_vec();
        let place = place.index(der.len());
        prop_assert!(x509::parse(&der[..place]).is_none());
        der[place] = byte;
        x509::parse(&der);
        prop_assert!(pem::certificates(&der).is_err());
    }
}

/// Shows `renewal` the same contents five times, and returns what it decides.
fn settle(renewal: &mut Renewal, certificate: &Issued, key: &Issued, now: &str) -> Vec<String> {
    let observe = |_| renewal.observe(Ok(contents(&certificate.certificate, &key.key)), at(now));
    let describe = |change| match change {
        Change::Accepted(certificate) => format!("accepted until {}", certificate.not_after),
        Change::Rejected(error) => error.message.split_once(": ").unwrap().1.to_owned(),
    };
    (0..5).filter_map(observe).map(describe).collect()
}

#[test]
fn a_bad_replacement_is_reported_once_and_a_good_one_follows() {
    let (old, new, expired, early) = (
        issue(2020, 2031),
        issue(2020, 2040),
        issue(2020, 2021),
        issue(2035, 2045),
    );
    let (renewal, now) = (&mut old.renewal(), "2030-01-01T00:00");
    assert!(settle(renewal, &old, &old, now).is_empty());
    for (certificate, key, now, expected) in [
        (
            &new,
            &old,
            now,
            "the certificate does not match the private key in tls.key",
        ),
        (&new, &new, now, "accepted until 2040-01-01T00:00:00Z"),
        (
            &expired,
            &expired,
            now,
            "the certificate expired at 2021-01-01T00:00:00Z",
        ),
        (
            &early,
            &early,
            now,
            "the certificate is not valid until 2035-01-01T00:00:00Z",
        ),
        (
            &early,
            &early,
            "2035-01-01T00:00",
            "accepted until 2045-01-01T00:00:00Z",
        ),
    ] {
        assert_eq!(settle(renewal, certificate, key, now), [expected]);
    }
    let missing = |_| renewal.observe(files_in("/nonexistent").read(), at(now));
    assert!(matches!(
        (0..5).filter_map(missing).collect::<Vec<_>>()[..],
        [Change::Rejected(_)]
    ));
}

#[test]
fn files_that_are_still_being_written_are_ignored() {
    let (old, new, now) = (issue(2020, 2031), issue(2020, 2040), at("2030-01-01T00:00"));
    let mut renewal = old.renewal();
    let chain = || contents(new.certificate.clone() + &old.certificate, &new.key);
    for step in [
        contents("", &old.key),
        contents(&new.certificate, &old.key),
        new.contents(),
        chain(),
    ] {
        assert!(renewal.observe(Ok(step), now).is_none());
    }
    assert!(matches!(renewal.observe(Ok(chain()), now), Some(Change::Accepted(_))));
}

#[test]
fn reminders_begin_thirty_days_before_the_expiry_and_come_daily() {
    let mut renewal = issue(2020, 2031).renewal();
    for (now, expected) in [
        ("2030-12-01T23:59", "none"),
        ("2030-12-02T00:00", "soon"),
        ("2030-12-02T23:59", "none"),
        ("2030-12-31T23:00", "soon"),
        ("2031-01-01T00:01", "invalid"),
        ("2031-01-01T23:00", "none"),
        ("2031-01-02T00:01", "invalid"),
    ] {
        let found = match renewal.reminder(at(now)) {
            None => "none",
            Some(Reminder::ExpiresSoon(_)) => "soon",
            Some(Reminder::Invalid(_)) => "invalid",
        };
        assert_eq!(found, expected, "{now}");
    }
    let new = issue(2020, 2040);
    settle(&mut renewal, &new, &new, "2031-02-01T00:00");
    assert_eq!(renewal.reminder(at("2031-02-01T00:00")), None);
}

#[tokio::test]
async fn wrong_dates_fail_the_check_but_not_the_start() {
    for (issued, cause) in [
        (issue(2020, 2021), "expired at"),
        (issue(8000, 9000), "not valid until"),
    ] {
        let directory = tempfile::tempdir().unwrap();
        let files = issued.save(directory.path());
        assert!(Acceptor::check(&files).unwrap_err().message.contains(cause));
        Acceptor::open(files).await.unwrap();
    }
}

#[tokio::test]
async fn a_swapped_symlink_changes_the_certificate_of_new_connections() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name| directory.path().join(name);
    let (old, new) = (issue(2020, 8000), issue(2020, 9000));
    old.save(&path("old"));
    new.save(&path("new"));
    symlink("old", path("live")).unwrap();
    let acceptor = Acceptor::open(files_in(path("live"))).await.unwrap();
    let (mut client, mut server) = connect(&acceptor, &old, &TLS13).await.unwrap();

    symlink("new", path("next")).unwrap();
    std::fs::rename(path("next"), path("live")).unwrap();
    let reloaded = async {
        while acceptor.expiry() != at("9000-01-01T00:00") {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(DEADLINE, reloaded).await.unwrap();
    for version in [&TLS12, &TLS13] {
        let (client, _) = connect(&acceptor, &new, version).await.unwrap();
        assert_eq!(client.get_ref().1.alpn_protocol(), Some(&b"http/1.1"[..]));
        assert!(connect(&acceptor, &old, version).await.is_err());
    }
    client.write_u8(7).await.unwrap();
    assert_eq!(server.read_u8().await.unwrap(), 7);
}

#[tokio::test]
async fn a_client_that_stalls_costs_bounded_time_and_memory() {
    let (directory, issued) = (tempfile::tempdir().unwrap(), issue(2020, 9000));
    let acceptor = Acceptor::open(issued.save(directory.path())).await.unwrap();
    let (_silent, socket) = tokio::io::duplex(4096);
    let error = acceptor.accept(socket, Duration::from_millis(1)).await.unwrap_err();
    assert_eq!(error.kind(), std::io::ErrorKind::TimedOut);

    let (_not_reading, mut server) = connect(&acceptor, &issued, &TLS13).await.unwrap();
    let taken = server.write(&vec![0; 4 << 20]).await.unwrap();
    assert!(taken <= CONNECTION_BYTES, "{taken}");
}
