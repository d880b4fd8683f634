//! The HTTP port with a certificate, with `curl` as the client: only probes are answered in plain text, and no mistake with a
//! certificate stops a running server.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use gabion_tests::skip::{missing, skip};
use gabion_tests::{Cluster, DEADLINE, until};

use super::certificates::Certificates;
use super::http::{address, send, shows};
use super::{EXPIRY_METRIC, TOKEN, demand_token};

const SERVERS: [&str; 2] = ["m1", "c1"];

/// Returns a cluster with certificates that is not started yet, or `None` if `test` has to be skipped.
fn prepare(test: &str) -> Option<(Cluster, Certificates)> {
    if let Some(why) = missing(&["curl", "openssl", "faketime"]) {
        skip(test, &why);
        return None;
    }
    let cluster = Cluster::plan().masters(1).chunkservers(1).prepare();
    let certificates = Certificates::install(&cluster);
    Some((cluster, certificates))
}

/// Waits until both servers have a certificate that `curl` accepts, and that expires at `expiry`.
#[track_caller]
fn await_expiry(cluster: &Cluster, certificates: &Certificates, expiry: u64) {
    for name in SERVERS {
        until("the server uses the certificate", DEADLINE, || {
            let metrics = certificates.curl(cluster, name, "/metrics").run().text();
            let value = metrics.lines().find_map(|line| line.strip_prefix(EXPIRY_METRIC))?;
            (value.trim().parse() == Ok(expiry as f64)).then_some(())
        });
    }
}

#[track_caller]
fn await_log(cluster: &Cluster, words: &str) {
    for name in SERVERS {
        until(words, DEADLINE, || {
            cluster.node(name).process().log().contains(words).then_some(())
        });
    }
}

#[test]
fn only_probes_are_answered_without_tls() {
    let Some((mut cluster, certificates)) = prepare("only_probes_are_answered_without_tls") else {
        return;
    };
    demand_token(&cluster);
    cluster.start_all();
    let token = format!("Authorization: Bearer {TOKEN}");
    for name in SERVERS {
        let address = address(&cluster, name);
        shows(&cluster, name, "/live", 200, &[]);
        shows(&cluster, name, "/ready", 200, &[]);
        let _ = cluster.server_tool(name).arg("--probe").run().ok();
        for path in ["/", "/metrics", "/health", "/events", "/ready/../metrics"] {
            for headers in [&[][..], &[token.as_str()]] {
                let refusal = send(&address, &format!("GET {path}"), headers).unwrap();
                assert!(
                    refusal.status == 400 && refusal.body.contains("https://"),
                    "{refusal:?}"
                );
                // A browser would ask for the token, and send it unencrypted.
                assert!(!refusal.head.contains("www-authenticate"));
            }
        }
        // These handshakes never finish, and there are more of them than the port takes at a time.
        let stall = |_| {
            let mut socket = TcpStream::connect(&address).unwrap();
            socket.write_all(&[0x16, 3, 1]).unwrap();
            socket.set_read_timeout(Some(DEADLINE)).unwrap();
            socket
        };
        let stalled: Vec<_> = (0..100).map(stall).collect();
        let curl = |path| certificates.curl(&cluster, name, path);
        let _ = curl("/ready").run().ok();
        let _ = curl("/metrics").run().fails(22, &["401"]);
        for version in [&["--tlsv1.3"][..], &["--tls-max", "1.2"]] {
            let page = curl("/").args(version).args(["--header", &token]).run().ok();
            assert!(page.text().contains("</html>"));
        }
        for mut socket in stalled {
            let end = socket.read_to_end(&mut Vec::new()).map_err(|error| error.kind());
            assert_ne!(
                end,
                Err(std::io::ErrorKind::WouldBlock),
                "the server ends the handshake"
            );
        }
        assert!(
            cluster
                .node(name)
                .process()
                .log()
                .contains(&format!("https://{address}/"))
        );
    }
}

#[test]
fn a_running_server_takes_only_a_good_replacement() {
    let Some((mut cluster, certificates)) = prepare("a_running_server_takes_only_a_good_replacement") else {
        return;
    };
    cluster.start_all();
    let first = certificates.expiry();
    await_expiry(&cluster, &certificates, first);

    certificates.renew(-1);
    let expired = "http.crt: the certificate expired at";
    await_log(&cluster, expired);
    await_expiry(&cluster, &certificates, first);

    certificates.issue(10);
    certificates.run("cp new.crt http.crt");
    await_log(&cluster, "http.crt: the certificate does not match");
    certificates.run("rm http.key");
    await_log(&cluster, "http.key: No such file");
    await_expiry(&cluster, &certificates, first);
    for name in SERVERS {
        let log = cluster.node(name).process().log();
        assert!(
            log.matches(expired).count() == 1 && !log.contains("expires soon"),
            "{log}"
        );
    }

    certificates.run("ln -s new.key http.key");
    await_expiry(&cluster, &certificates, certificates.expiry());
    await_log(&cluster, "expires soon");
}

#[test]
fn an_expired_certificate_fails_the_check_but_not_the_start() {
    let Some((mut cluster, certificates)) = prepare("an_expired_certificate_fails_the_check_but_not_the_start") else {
        return;
    };
    certificates.renew(-1);
    cluster.start_all();
    await_log(&cluster, "http.crt: the certificate expired at");
    for name in SERVERS {
        let check = cluster.server_tool(name).arg("--check-config");
        let _ = check.run().fails(6, &["http.crt", "expired"]);
        shows(&cluster, name, "/ready", 200, &[]);
        let _ = certificates.curl(&cluster, name, "/").run().fails(60, &["expired"]);
    }
    certificates.renew(90);
    await_expiry(&cluster, &certificates, certificates.expiry());
}

#[test]
fn the_files_that_openssl_writes_work_or_are_explained() {
    let Some((mut cluster, certificates)) = prepare("the_files_that_openssl_writes_work_or_are_explained") else {
        return;
    };
    cluster.start_all();
    let formats = [
        "genrsa -traditional -out new.key 2048",
        "ecparam -genkey -name secp384r1 -out new.key",
        "genpkey -algorithm ed25519 -out new.key",
    ];
    for (days, format) in (50..).zip(formats) {
        certificates.run(&format!("openssl {format}"));
        certificates.certify(days);
        certificates.run("cat new.crt ca.crt new.key >http.crt; ln -sf http.crt http.key");
        await_expiry(&cluster, &certificates, certificates.expiry());
    }
    SERVERS.into_iter().for_each(|name| cluster.stop(name));

    certificates.issue(90);
    certificates.run("cp new.crt http.crt; rm http.key");
    for (command, cause) in [
        ("pkey -in new.key -aes256 -passout pass:secret", "is encrypted"),
        (
            "pkey -in new.key -traditional -aes256 -passout pass:secret",
            "is encrypted",
        ),
        ("pkey -in new.key -outform der", "is binary"),
        ("pkcs12 -export -in new.crt -inkey new.key -passout pass:", "is binary"),
        ("genpkey -algorithm ed25519", "does not match"),
        ("ecparam -genkey -name secp521r1", "not supported"),
    ] {
        certificates.run(&format!("openssl {command} -out http.key"));
        for name in SERVERS {
            for flags in [&["--check-config"][..], &[]] {
                let _ = cluster
                    .server_tool(name)
                    .args(flags)
                    .run()
                    .fails(6, &["http.key", cause]);
            }
        }
    }
    // Without extensions, OpenSSL before 3.2 creates a certificate of version 1.
    certificates.run("cp new.key http.key; openssl x509 -req -in new.csr -key new.key -out http.crt");
    let _ = cluster.server_tool("m1").arg("--check-config").run().ok();
}
