//! Files from the command line and from S3 get their permissions by the same rules as those of a mount.

use gabion_tests::mount::Mount;
use gabion_tests::s3::Gateway;

use super::small_cluster;

/// An object of this length is staged outside its bucket.
const LARGE: usize = 3 << 20;

#[test]
fn every_client_inherits_from_the_directory_and_from_the_replaced_file() {
    needs!();
    let cluster = small_cluster();
    let (gateway, mount) = (Gateway::start(&cluster, &[]), Mount::start(&cluster, &[]));
    gateway.create_bucket("lab");
    mount.run(
        "cd s3/lab; for name in piped uploaded small large copied; do echo old > $name; chown 5001:5002 $name; chmod 6750 $name; done
        chgrp 5000 .; chmod g+s .; gabion xattr set /s3/lab gabion.acl.default u::rwx,g::rx,g:7000:rwx,o::
        echo new > $L/f; chmod 664 $L/f; echo new | gabion upload -qf - /s3/lab/piped; gabion upload -qf $L/f /s3/lab/uploaded
        echo new | gabion upload -qp - /s3/lab/new/piped; gabion cp /s3/lab/new/{piped,cp}",
    );
    for directory in ["/lab", "/lab/newer"] {
        gateway.request("PUT", &format!("{directory}/small")).body("new").ok();
        gateway
            .request("PUT", &format!("{directory}/large"))
            .body(vec![1; LARGE])
            .ok();
        let copy = gateway.request("PUT", &format!("{directory}/copied"));
        copy.header("x-amz-copy-source", "/lab/new/piped").ok();
    }
    mount.run("ln s3/lab/copied linked");
    let onto_itself = gateway
        .request("PUT", "/lab/copied")
        .header("x-amz-copy-source", "/lab/copied");
    onto_itself.header("x-amz-metadata-directive", "REPLACE").ok();
    let shown = |paths: &str| mount.run(&format!("cd s3/lab; stat -c '%a %u:%g' {paths} | sort -u"));
    assert_eq!(shown("piped uploaded small large copied"), "750 5001:5002\n");
    assert_eq!(shown("new newer"), "2770 0:5000\n");
    assert_eq!(shown("new/{piped,cp} newer/{small,large,copied}"), "660 0:5000\n");
    assert_eq!(
        mount.run("gabion xattr get /s3/lab/newer/large gabion.acl").trim(),
        "user::rw-,group::r-x,group:7000:rwx,mask::rw-,other::---"
    );
    mount.run("gabion upload -qf --preserve $L/f /s3/lab/uploaded");
    assert_eq!(shown("uploaded"), "664 0:0\n");
}

#[test]
fn s3_does_not_reopen_a_private_directory() {
    needs!();
    let cluster = small_cluster();
    let (gateway, mount) = (Gateway::start(&cluster, &[]), Mount::start(&cluster, &[]));
    gateway.create_bucket("lab");
    let put = |key: &str| gateway.request("PUT", &format!("/lab/{key}")).body("x");
    for key in ["private/a/f", "open/a/f"] {
        put(key).ok();
    }
    mount.run("chmod 700 s3/lab/private");
    for key in ["private/a/f", "open/a/f"] {
        gateway.request("DELETE", &format!("/lab/{key}")).ok();
    }
    assert_eq!(mount.run("cd s3/lab; find ."), ".\n./private\n");
    put("private").fails(400, "InvalidRequest");
    put("private/b").ok();
    assert_eq!(mount.run("stat -c %a s3/lab/private"), "700\n");
}

#[test]
fn df_shows_the_nearest_quota() {
    needs!();
    let cluster = small_cluster();
    let mount = Mount::start(&cluster, &[]);
    mount.run("mkdir -p homes/{ann/work,bob}; touch homes/ann/work/f");
    for (directory, bytes) in [("/homes", "50MiB"), ("/homes/ann", "20MiB")] {
        cluster
            .operator()
            .args(["quota", "set", directory, "--bytes", bytes])
            .run()
            .ok();
    }
    let sizes = mount
        .run("for path in homes/ann/work{,/f} homes/bob; do echo $(( $(stat -f -c '%b * %S' $path) >> 20 )); done");
    assert_eq!(sizes, "20\n20\n50\n");
}
