//! The gateway saves work by remembering directories and by hashing long bodies on other threads. No answer may depend on that.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use gabion_tests::{MIB, content};
use sha2::{Digest as _, Sha256};

use super::{get, put, raw, start};

#[test]
fn a_directory_that_the_gateway_has_seen_may_be_gone_or_replaced() {
    let (cluster, s3) = start(&[]);
    s3.create_bucket("other");
    let gabion = |line: &str| cluster.gabion().args(line.split(' ')).run_with(b"text").ok();
    // The second write finds the directory. It is then removed without the gateway.
    let see_and_remove = |directory: &str| {
        for _ in 0..2 {
            put(&s3, &format!("{directory}/first"), "text");
        }
        gabion(&format!("rm -r --now /s3{directory}"));
    };
    let write = |path: &str, length| s3.request("PUT", path).body(content::bytes(1, length));
    for length in [0, 1, MIB / 2] {
        see_and_remove("/data/d/e");
        write("/data/d/e/k", length).header("if-none-match", "*").ok();
        assert!(get(&s3, "/data/d/e/k").body == content::bytes(1, length));
        for obstacle in ["upload - /s3/data/d/e", "ln -s /s3/other /s3/data/d/e"] {
            see_and_remove("/data/d/e");
            gabion(obstacle);
            write("/data/d/e/k", length).fails(400, "InvalidRequest");
            assert_eq!(cluster.names("/s3/other"), [""; 0]);
            gabion("rm --now /s3/data/d/e");
        }
        for directory in ["/data", "/data/d"] {
            see_and_remove(directory);
            gabion("rm -r -f --now /s3/data");
            write(&format!("{directory}/k"), length).fails(404, "NoSuchBucket");
            assert!(cluster.stat("/s3/data").is_none());
            s3.create_bucket("data");
        }
    }
}

#[test]
fn every_byte_of_a_long_body_is_verified() {
    let (_cluster, s3) = start(&[]);
    let text = "0123456789".repeat(300_000);
    let checksum = BASE64_STANDARD.encode(Sha256::digest(&text));
    let request = |body: &str| s3.request("PUT", "/data/k").body(body);
    let stored = request(&text).header("x-amz-checksum-sha256", &checksum).ok();
    assert_eq!(stored.header("etag"), "\"55a95d24c5e52ee25a245028a1768961\"");
    for at in [0, text.len() / 2, text.len() - 1] {
        let mut forged = text.clone();
        forged.replace_range(at..=at, "x");
        raw(&s3, &(request(&text).head() + &forged)).fails(400, "XAmzContentSHA256Mismatch");
        request(&forged)
            .header("x-amz-checksum-sha256", &checksum)
            .fails(400, "BadDigest");
    }
    assert!(get(&s3, "/data/k").text() == text);
}
