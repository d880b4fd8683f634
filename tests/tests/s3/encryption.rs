//! A gateway confirms encryption only while the operator expects it and every server has it.

use std::fs;

use gabion_protocol::messages::master::DiskEncryption;
use gabion_tests::s3::Gateway;
use gabion_tests::skip::skip;
use gabion_tests::{Cluster, DEADLINE, until};
use serde_json::json;

use super::{copy, get};

const HEADER: &str = "x-amz-server-side-encryption";
const FINDING: &str = "DISK_NOT_ENCRYPTED";

fn declare_encrypted(cluster: &Cluster, name: &str) {
    let file = &cluster.node(name).config;
    fs::write(
        file,
        format!("assume_encrypted = true\n{}", fs::read_to_string(file).unwrap()),
    )
    .unwrap();
}

#[test]
fn one_plain_disk_is_reported_and_prevents_every_claim() {
    let mut cluster = Cluster::plan().masters(3).chunkservers(3).prepare();
    if gabion_protocol::encryption::of_directory(cluster.path(), false) == DiskEncryption::Yes {
        return skip("s3, encryption", "needs a disk that is not encrypted");
    }
    for name in ["m1", "m2", "c1", "c2"] {
        declare_encrypted(&cluster, name);
    }
    cluster.start_all();
    cluster.wait_ready();
    let admin = |cluster: &Cluster, line: &str| cluster.operator().arg("admin").args(line.split(' ')).run();
    let s3 = Gateway::start(&cluster, &[]);
    s3.create_bucket("data");
    let write = || s3.request("PUT", "/data/k").header(HEADER, "AES256");
    let await_status = |status| {
        until("the gateway knows", DEADLINE, || {
            (write().send().status == status).then_some(())
        })
    };
    let configure = |algorithm: &str| {
        s3.request("PUT", "/data?encryption").body(format!(
            "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>{algorithm}\
         </SSEAlgorithm></ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>"
        ))
    };

    admin(&cluster, "config set cluster.encrypted_disks expected --apply").ok();
    for plain in [&["c3", "m3"][..], &["m3"]] {
        until("health names the plain disks", DEADLINE, || {
            let health = admin(&cluster, "health -o json").json();
            let found = health["findings"]
                .as_array()?
                .iter()
                .find(|found| found["code"] == FINDING)?;
            found["summary"]
                .as_str()?
                .ends_with(&format!(": {}", plain.join(", ")))
                .then_some(())
        });
        // A new gateway has no earlier answer in its cache.
        let fresh = Gateway::start(&cluster, &[]);
        fresh
            .request("PUT", "/data/k")
            .header(HEADER, "AES256")
            .fails(501, "NotImplemented");
        assert_eq!(fresh.request("PUT", "/data/plain").ok().header(HEADER), "");
        cluster.stop(plain[0]);
        declare_encrypted(&cluster, plain[0]);
        cluster.start(plain[0]);
    }
    cluster.await_no_finding(FINDING);
    until("the list of disks shows it", DEADLINE, || {
        (admin(&cluster, "disk list --server c3 -o json").ok().json()["disks"][0]["encrypted"] == "declared")
            .then_some(())
    });
    await_status(200);
    let form = s3.form("data", "form").condition(json!({ "key": "form" }));
    for request in [
        write(),
        s3.request("HEAD", "/data/plain"),
        s3.request("POST", "/data/k?uploads"),
        copy(&s3, "data/k", "/data/k").header(HEADER, "AES256"),
        form.fixed(HEADER, "AES256").signed(60).with("x"),
    ] {
        assert_eq!(request.ok().header(HEADER), "AES256");
    }
    configure("AES256").ok();
    s3.request("DELETE", "/data?encryption").ok();
    assert_eq!(get(&s3, "/data?encryption").one("SSEAlgorithm"), "AES256");
    let own_key = write().header("x-amz-server-side-encryption-customer-algorithm", "AES256");
    for request in [configure("aws:kms"), write().header(HEADER, "aws:kms"), own_key] {
        request.fails(501, "NotImplemented");
    }

    admin(&cluster, "config reset cluster.encrypted_disks --apply").ok();
    await_status(501);
    configure("AES256").fails(501, "NotImplemented");
    assert_eq!(get(&s3, "/data/k").header(HEADER), "");
}

#[test]
fn a_server_that_is_down_is_trusted_only_if_it_was_checked() {
    let mut cluster = Cluster::plan().masters(1).chunkservers(3).prepare();
    for name in ["m1", "c1", "c2", "c3"] {
        declare_encrypted(&cluster, name);
    }
    cluster.start_all();
    cluster.wait_ready();
    let forget_c3 = |cluster: &mut Cluster| {
        cluster.kill("c3");
        cluster.kill("m1");
        cluster.start("m1");
    };
    let expect = |cluster: &Cluster| {
        cluster
            .operator()
            .args("admin config set cluster.encrypted_disks expected".split(' '))
    };
    forget_c3(&mut cluster);
    cluster.wait_leader();
    let refused = expect(&cluster).args(["--apply", "--wait", super::SHORT_WAIT]).run();
    assert_ne!(refused.code(), 0);
    assert!(refused.to_string().contains("c3 has not reported"), "{refused}");
    cluster.start("c3");
    expect(&cluster).arg("--apply").run().ok();
    forget_c3(&mut cluster);
    let s3 = Gateway::start(&cluster, &[]);
    s3.create_bucket("data");
    s3.request("PUT", "/data/k").header(HEADER, "AES256").ok();
}
