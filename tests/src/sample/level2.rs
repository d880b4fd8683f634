//! The part of the sample that needs feature level 2: holes, conditional uploads, files written through a mount, and
//! everything that the S3 gateway stores.

use std::os::unix::fs::FileExt as _;

use super::{bytes, gabion};
use crate::cluster::Cluster;
use crate::mount::Mount;
use crate::s3::{Gateway, Key};
use crate::{KIB, MIB};

/// The feature level that this part of the sample needs.
pub const LEVEL: u32 = 2;

/// Arguments for every gateway that serves the sample. Idle uploads expire by the wall clock, and the open upload in a
/// release's data has to outlive the default of a week.
pub const GATEWAY_ARGUMENTS: [&str; 4] = ["--keep-uploads", "36500d", "--min-part-size", "1KiB"];

/// The object whose multipart upload stays open.
const UNFINISHED: &str = "/photos/unfinished";
/// The lengths of its parts. The last part is uploaded by [`use_objects`].
const PARTS: [u64; 3] = [200 * KIB, 3000, 77];

/// What programs do in the mount. The local directory `$L` holds the data.
const MOUNT_SCRIPT: &str = r#"
    mkdir -p mounted/sub
    cd mounted
    cp "$L/data" copied
    cp "$L/data" patched
    printf patch | dd of=patched bs=5 seek=1000 conv=notrunc status=none
    cp "$L/data" punched
    fallocate --punch-hole --offset 64KiB --length 128KiB punched
    printf end | dd of=sparse bs=1M seek=3 status=none
    for line in one two three; do echo "$line" >>log; done
    echo old >sub/replaced
    echo new >sub/temporary
    mv sub/temporary sub/replaced
    ln -s ../copied sub/link
    chmod 751 copied
    chown 12345:54321 patched
    touch -d 2003-04-05T06:07:08Z log
    python3 -c 'import os; os.setxattr("copied", "user.through", b"the mount")'
"#;

/// The checks of [`use_mount`].
const MOUNT_CHECKS: &str = r#"
    cd mounted
    cmp "$L/data" sub/link
    test "$(stat -c %a copied) $(stat -c %u:%g patched) $(stat -c %Y log)" = '751 12345:54321 1049522828'
    python3 -c 'import os; assert os.getxattr("copied", "user.through") == b"the mount"'
    echo four >>log
    test "$(xargs <log)" = 'one two three four'
    printf start | dd of=sparse conv=notrunc status=none
    test "$(tr -d '\0' <sparse)" = startend
"#;

/// Adds holes, conditional uploads and S3 objects to a cluster, using the cluster's current programs.
///
/// # Panics
/// If anything fails.
#[track_caller]
pub fn fill(cluster: &Cluster) {
    holes(cluster);
    gabion(cluster, "upload --if-absent - /conditional", b"first");
    let stat = cluster.gabion().args(["stat", "-o", "json", "/conditional"]).run().ok();
    let stat = stat.json();
    let version = stat["entries"][0]["version"].as_str().expect("a file has a version");
    gabion(
        cluster,
        &format!("upload --if-version {version} - /conditional"),
        b"second",
    );
    let s3 = Gateway::start(cluster, &GATEWAY_ARGUMENTS);
    objects(&s3);
    let _ = s3.add_key(&["reader", "--bucket", "photos", "--read-only"]);
    let _ = s3.add_key(&["revoked"]);
    s3.keys().args(["remove", "revoked"]).run().ok();
}

fn holes(cluster: &Cluster) {
    for (name, islands) in [("islands", &[0, 5 * MIB][..]), ("nothing", &[])] {
        let local = cluster.scratch(name);
        let file = std::fs::File::create(&local).expect("a file can be created");
        file.set_len(8 * MIB + 3).expect("a file can be extended");
        for &offset in islands {
            let written = file.write_all_at(&bytes(offset, 5000), offset);
            written.expect("a file can be written");
        }
        let upload = ["upload", "--parents", "--chunk-size", "1MiB"];
        let upload = cluster.gabion().args(upload).arg(&local);
        upload.arg(format!("/holes/{name}")).run().ok();
    }
}

fn objects(s3: &Gateway) {
    s3.create_bucket("photos");
    s3.create_bucket("empty");
    s3.request("PUT", "/photos/2025/described")
        .header("content-type", "image/jpeg")
        .header("cache-control", "max-age=60")
        .header("x-amz-meta-camera", "pinhole")
        .header("x-amz-tagging", "year=2025&kind=test")
        .header("x-amz-checksum-crc32", "y/Q5Jg==")
        .body("123456789")
        .ok();
    s3.request("PUT", "/photos/large").body(bytes(2, MIB + 9)).ok();
    s3.request("PUT", "/photos/folder/").ok();
    let copy = s3.request("PUT", "/photos/copy");
    copy.header("x-amz-copy-source", "photos/2025/described").ok();
    s3.request("PUT", "/photos/deleted").body("in the trash").ok();
    s3.request("DELETE", "/photos/deleted").ok();

    let finished = begin_upload(s3, "/photos/finished");
    (0..PARTS.len()).for_each(|index| upload_part(s3, &finished, index));
    complete_upload(s3, &finished);
    let unfinished = begin_upload(s3, UNFINISHED);
    (0..PARTS.len() - 1).for_each(|index| upload_part(s3, &unfinished, index));
}

/// Starts a multipart upload, and returns the target of further requests for it.
fn begin_upload(s3: &Gateway, object: &str) -> String {
    let request = s3.request("POST", &format!("{object}?uploads"));
    let id = request.header("x-amz-meta-made", "in parts").ok().one("UploadId");
    format!("{object}?uploadId={id}")
}

fn part(index: usize) -> Vec<u8> {
    bytes(100 + index as u64, PARTS[index])
}

pub(super) fn upload_part(s3: &Gateway, upload: &str, index: usize) {
    let target = format!("{upload}&partNumber={}", index + 1);
    s3.request("PUT", &target).body(part(index)).ok();
}

/// Completes an upload with all the parts that the gateway lists for it.
pub(super) fn complete_upload(s3: &Gateway, upload: &str) {
    let listed = s3.request("GET", upload).ok();
    let parts = listed.all("PartNumber").into_iter().zip(listed.all("ETag"));
    let parts =
        parts.map(|(number, etag)| format!("<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag></Part>"));
    let body = format!(
        "<CompleteMultipartUpload>{}</CompleteMultipartUpload>",
        String::from_iter(parts)
    );
    s3.request("POST", upload).body(body).ok();
}

/// Completes the multipart upload that [`fill`] left open, and checks that the limits of its access keys still apply.
///
/// # Panics
/// If anything fails.
#[track_caller]
pub fn use_objects(cluster: &Cluster) {
    let s3 = Gateway::start(cluster, &GATEWAY_ARGUMENTS);
    let id = s3.request("GET", "/photos?uploads").ok().one("UploadId");
    let upload = format!("{UNFINISHED}?uploadId={id}");
    upload_part(&s3, &upload, PARTS.len() - 1);
    complete_upload(&s3, &upload);
    let object = s3.request("GET", UNFINISHED).ok();
    let whole: Vec<u8> = (0..PARTS.len()).flat_map(part).collect();
    assert!(object.body == whole, "{UNFINISHED} differs from its parts");
    assert_eq!(object.header("x-amz-meta-made"), "in parts");
    // The release itself completed an upload of the same parts.
    let finished = s3.request("HEAD", "/photos/finished").ok();
    assert_eq!(object.header("etag"), finished.header("etag"));

    let shown = s3.keys().args(["show", "reader", "--json"]).run().ok().json();
    let reader = Key {
        id: "reader".to_owned(),
        secret: shown["secret_access_key"]
            .as_str()
            .expect("a key has a secret")
            .to_owned(),
    };
    s3.request("GET", "/photos/copy").key(&reader).ok();
    s3.request("PUT", "/photos/new").key(&reader).fails(403, "AccessDenied");
    s3.request("GET", "/empty").key(&reader).fails(403, "AccessDenied");
}

fn mount_with_data(cluster: &Cluster) -> Mount {
    let mount = Mount::start(cluster, &[]);
    mount.shell(r#"cat >"$L/data""#).run_with(&bytes(3, 300 * KIB)).ok();
    mount
}

/// Writes files through a mount of the cluster's current programs. Ask [`crate::mount::is_possible`] first.
///
/// # Panics
/// If anything fails.
#[track_caller]
pub fn fill_through_mount(cluster: &Cluster) {
    mount_with_data(cluster).run(MOUNT_SCRIPT);
}

/// Reads and changes the files of [`fill_through_mount`] through a new mount.
///
/// # Panics
/// If anything fails.
#[track_caller]
pub fn use_mount(cluster: &Cluster) {
    mount_with_data(cluster).run(MOUNT_CHECKS);
}
