//! Creates certificates with `openssl`, as an operator would.

use std::path::{Path, PathBuf};

use gabion_tests::Cluster;
use gabion_tests::command::Tool;

use super::configure;
use super::http::address;

/// A directory with the CA from the manual, and a certificate for all servers of a cluster in `http.crt` and `http.key`.
pub(super) struct Certificates {
    directory: PathBuf,
}

impl Certificates {
    /// Runs the commands in the manual, and makes all servers use the certificate from their next start on.
    pub(super) fn install(cluster: &Cluster) -> Self {
        let directory = cluster.scratch("https: #files");
        std::fs::create_dir_all(&directory).unwrap();
        let certificates = Self { directory };
        let servers = [cluster.masters(), cluster.chunkservers()].concat();
        let host = |name: &String| format!("IP:{}", address(cluster, name).rsplit_once(':').unwrap().0);
        let hosts: Vec<_> = servers.iter().map(host).collect();
        let manual = std::fs::read_to_string("../docs/operate/tls.md").unwrap();
        let recipe: Vec<_> = manual.lines().filter_map(|line| line.strip_prefix("    ")).collect();
        certificates.run(&recipe.join("\n").replace("IP:127.0.0.1", &hosts.join(",")));
        let (certificate, key) = (certificates.path("http.crt"), certificates.path("http.key"));
        for name in servers {
            configure(cluster, &name, |rest| {
                format!("http_certificate = {certificate:?}\nhttp_private_key = {key:?}\n{rest}")
            });
        }
        certificates
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.directory.join(name)
    }

    /// Runs a shell script in the directory, and returns its output.
    #[track_caller]
    pub(super) fn run(&self, script: &str) -> String {
        let shell = Tool::new(Path::new("sh")).directory(&self.directory);
        shell.args(["-ec", script]).run().ok().text()
    }

    /// Issues `new.crt` with a new key in `new.key`, for the same names. It expires in `days`, which may be negative.
    pub(super) fn issue(&self, days: i32) {
        self.run("openssl genpkey -algorithm ec -pkeyopt ec_paramgen_curve:P-256 -out new.key");
        self.certify(days);
    }

    /// As [`Self::issue`], for the key that is in `new.key`.
    pub(super) fn certify(&self, days: i32) {
        // It is issued 100 days ago, because OpenSSL takes no negative lifetime.
        self.run(&format!(
            "openssl x509 -x509toreq -in http.crt -key new.key -copy_extensions copy -ext subjectAltName -out new.csr
             faketime -f -100d openssl x509 -req -in new.csr -copy_extensions copy -CA ca.crt -CAkey ca.key -days {} -out new.crt",
            100 + days
        ));
    }

    /// Replaces the servers' certificate with one that expires in `days`.
    pub(super) fn renew(&self, days: i32) {
        self.issue(days);
        self.run("mv new.crt http.crt; mv new.key http.key");
    }

    /// Returns the Unix time at which `http.crt` expires.
    pub(super) fn expiry(&self) -> u64 {
        let script = r#"date +%s -d "$(openssl x509 -in http.crt -noout -enddate | cut -d= -f2)""#;
        self.run(script).trim().parse().unwrap()
    }

    /// Returns a `curl` command that trusts only this CA, and requests `path` from the server `name`.
    pub(super) fn curl(&self, cluster: &Cluster, name: &str, path: &str) -> Tool {
        Tool::new(Path::new("curl"))
            .args(["-q", "--silent", "--show-error", "--fail", "--noproxy", "*", "--cacert"])
            .arg(self.path("ca.crt"))
            .arg(format!("https://{}{path}", address(cluster, name)))
    }
}
