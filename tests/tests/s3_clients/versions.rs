//! Versioning and Object Lock with real clients.

use super::web::run;
use super::{Data, Session};

#[test]
fn rclone_of_the_system() {
    if let Some(session) = Session::start("/usr/bin/rclone", "rclone.sh", Data::Files) {
        session.script("versions").run().ok();
    }
}

#[test]
fn aws() {
    run("conda/bin/aws", "aws.sh", &["versions"]);
}

#[test]
fn mc() {
    run("conda/bin/mc", "mc.sh", &["versions"]);
}

#[test]
fn rclone() {
    run("conda/bin/rclone", "rclone.sh", &["versions"]);
}

#[test]
fn opentofu() {
    run("conda/bin/tofu", "opentofu.sh", &["versions"]);
}
