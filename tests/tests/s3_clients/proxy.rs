//! The manual's configuration for nginx, in front of a gateway.

use std::fs;
use std::net::TcpStream;

use gabion_tests::process::{self, Process};
use gabion_tests::s3::Certificate;
use gabion_tests::{DEADLINE, until};

use super::recent::installed;
use super::{Data, Session};

#[test]
fn nginx() {
    let start = |aws| Session::start_with(aws, "proxy.sh", Data::Files, &["--trusted-proxy", "127.0.0.1"]);
    let (Some(mut session), Some(nginx)) = (
        installed("conda/bin/aws").and_then(start),
        installed("conda/sbin/nginx"),
    ) else {
        return;
    };
    session.address = session.cluster.spare_address(91);
    let _certificate = Certificate::issue(&session.home, &["s3.example.net"]);
    let manual = fs::read_to_string("../docs/use/s3.md").unwrap();
    let server = manual
        .split("```")
        .find_map(|block| block.strip_prefix("nginx"))
        .unwrap();
    let server = server
        .replace("listen 443", &format!("listen {}", session.address))
        .replace("127.0.0.1:9000", &session.gateway.address.to_string());
    let temporary = ["client_body", "proxy", "fastcgi", "scgi", "uwsgi"]
        .map(|kind| format!("{kind}_temp_path temp;"))
        .concat();
    // nginx looks up its default group, which Debian lacks, although a single process never changes its user.
    let main = "user root; daemon off; master_process off; pid nginx.pid; error_log stderr; events {}";
    let config = format!("{main} http {{ access_log off; {temporary} {server} }}");
    fs::write(session.home.join("nginx.conf"), config).unwrap();
    let mut command = process::command(&nginx, None);
    command
        .args(["-e", "stderr", "-c", "nginx.conf", "-p"])
        .arg(&session.home);
    let mut nginx = Process::start("nginx", command, &session.home.join("nginx.log"));
    until("nginx listens", DEADLINE, || {
        assert!(nginx.ended().is_none(), "{}", nginx.log());
        TcpStream::connect(&session.address).ok()
    });
    session.works();
}
