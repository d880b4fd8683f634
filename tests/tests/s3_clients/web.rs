//! Whole applications: a page in a browser, Django, OpenTofu with the AWS provider, and pgBackRest.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use gabion_tests::s3::{Certificate, Gateway};
use gabion_tests::skip::{is_root, skip};

use super::recent::installed;
use super::{Data, Session};

/// Runs a script with each of `words`, and leaves the checks to it. `program` is among the recent clients.
pub(super) fn run(program: &str, script: &'static str, words: &[&str]) {
    let start = |program| Session::start_with(program, script, Data::Files, &["--allow-anonymous"]);
    if let Some(session) = installed(program).and_then(start) {
        for word in words {
            session.script(word).run().ok();
        }
    }
}

#[test]
fn chromium() {
    match Path::new("/usr/bin/chromium").exists() {
        true => run("python/bin/python", "with_chromium.py", &["tour"]),
        false => skip("s3_clients, Chromium", "needs /usr/bin/chromium"),
    }
}

#[test]
fn django() {
    run("python/bin/python", "with_django.py", &["tour"]);
}

#[test]
fn opentofu() {
    run("conda/bin/tofu", "opentofu.sh", &["apply", "plan", "destroy"]);
}

/// pgBackRest speaks only HTTPS.
#[test]
fn pgbackrest() {
    let start = |_| Session::start("/usr/bin/pgbackrest", "pgbackrest.sh", Data::Backup);
    let Some(mut session) = installed("").and_then(start) else {
        return;
    };
    // PostgreSQL does not run as root, so the script may need a directory that another user can reach.
    let home = tempfile::tempdir_in("/tmp").unwrap();
    if is_root() {
        fs::set_permissions(home.path(), fs::Permissions::from_mode(0o755)).unwrap();
    }
    let certificate = Certificate::issue(home.path(), &[&session.gateway.address.ip().to_string()]);
    let secure = Gateway::start(&session.cluster, &certificate.arguments());
    (session.address, session.home) = (secure.address.to_string(), home.path().to_owned());
    session.script("tour").run().ok();
}
