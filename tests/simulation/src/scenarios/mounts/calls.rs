//! Ordinary calls without faults. These scenarios also check the code that stands in for Linux and for an S3 client.

use crate::cluster;
use crate::data::content;
use crate::gateway::{Gateway, S3Error};
use crate::mount::{Errno, FlockOperation, Mount, OFlags, RenameFlags, Result, Stat};
use crate::run::until;
use crate::scenarios::data::steps::{DEADLINE, form};

async fn two_mounts() -> [Mount; 2] {
    form::<3>(&[]).await;
    [
        Mount::start("one", "/", |_| ()).await,
        Mount::start("other", "/", |options| options.write_back = true).await,
    ]
}

pub(super) async fn two_mounts_agree_on_names_and_permissions() {
    change_names(two_mounts().await)
        .await
        .expect("the permitted calls succeed");
}

async fn change_names([one, other]: [Mount; 2]) -> Result<()> {
    let (root, ann, bob) = (one.process(0, 0), one.process(1, 1), other.process(2, 2));
    root.mkdir("tmp", 0o1777).await?;
    ann.write_file("tmp/a", b"private").await?;
    ann.set_xattr("tmp/a", "user.colour", b"red").await?;
    assert_eq!(bob.read_file("tmp/a").await?, b"private");
    assert_eq!(bob.xattr("tmp/a", "user.colour").await?, b"red");

    ann.chmod("tmp/a", 0o600).await?;
    assert_eq!(bob.read_file("tmp/a").await, Err(Errno::ACCESS));
    assert_eq!(bob.truncate("tmp/a", 0).await, Err(Errno::ACCESS));
    assert_eq!(bob.chmod("tmp/a", 0o666).await, Err(Errno::PERM));
    assert_eq!(bob.unlink("tmp/a").await, Err(Errno::PERM));

    root.chown("tmp/a", Some(2), None).await?;
    bob.mkdir("tmp/d", 0o700).await?;
    bob.link("tmp/a", "tmp/d/b").await?;
    bob.truncate("tmp/d/b", 4).await?;
    bob.remove_xattr("tmp/d/b", "user.colour").await?;
    let Stat {
        size, links, uid, gid, ..
    } = root.stat("tmp/d/b").await?;
    assert_eq!((size, links, uid, gid), (4, 2, 2, 1));
    assert_eq!(ann.stat("tmp/d/b").await, Err(Errno::ACCESS));
    assert_eq!(root.xattr("tmp/a", "user.colour").await, Err(Errno::NODATA));

    root.rename("tmp/d", "e", RenameFlags::empty()).await?;
    assert_eq!(bob.readdir("e").await?, ["b"]);
    assert_eq!(root.rmdir("e").await, Err(Errno::NOTEMPTY));
    root.rename("e", "tmp/a", RenameFlags::EXCHANGE).await?;
    bob.unlink("tmp/a/b").await?;
    bob.rmdir("tmp/a").await?;
    assert_eq!(bob.read_file("e").await?, b"priv");
    assert!(ann.readdir("tmp").await?.is_empty() && ann.statfs("tmp").await? > 0);
    Ok(())
}

pub(super) async fn cached_pages_follow_the_writes_of_another_mount() {
    edit_in_turns(two_mounts().await).await.expect("no call fails");
}

/// Edits a file that stays open on both mounts, under a lock, and compares it with a copy in memory.
async fn edit_in_turns(mounts: [Mount; 2]) -> Result<()> {
    let (mut files, mut expected) = (Vec::new(), Vec::new());
    for mount in &mounts {
        for flags in [OFlags::RDWR, OFlags::RDWR | OFlags::APPEND] {
            files.push((
                mount.process(0, 0).open("file", flags | OFlags::CREATE, 0o644).await?,
                flags,
            ));
        }
    }
    for step in 0..60 {
        let (file, flags) = &files[fastrand::usize(..files.len())];
        file.flock(FlockOperation::LockExclusive).await?;
        let (offset, bytes) = (fastrand::usize(..40_000), content::random(fastrand::usize(1..10_000)));
        if step % 5 == 0 {
            file.truncate(offset as u64).await?;
            expected.resize(offset, 0);
        } else if flags.contains(OFlags::APPEND) {
            file.append(&bytes).await?;
            expected.extend_from_slice(&bytes);
        } else {
            file.write_at(offset as u64, &bytes).await?;
            expected.resize(expected.len().max(offset + bytes.len()), 0);
            expected[offset..][..bytes.len()].copy_from_slice(&bytes);
        }
        assert_eq!(file.stat().await?.size, expected.len() as u64);
        assert!(file.read_all().await? == expected, "the content differs in step {step}");
        file.flock(FlockOperation::Unlock).await?;
    }
    Ok(())
}

pub(super) async fn a_gateway_and_a_mount_share_files_across_restarts() {
    form::<3>(&[]).await;
    let gateway = Gateway::start("gateway", "/s3", &["--min-part-size=1KiB"]).await;
    let mount = Mount::start("mount", "/s3", |_| ()).await;
    Box::pin(share_files(&gateway, &mount))
        .await
        .expect("the permitted requests succeed");
}

async fn share_files(gateway: &Gateway, mount: &Mount) -> std::result::Result<(), S3Error> {
    let (s3, reader, process) = (
        gateway.client(),
        gateway.add_key("reader", &["--read-only"]).await,
        mount.process(0, 0),
    );
    s3.create_bucket("bucket", &[]).await?;
    s3.set_versioning("bucket", true).await?;
    let (first, large) = (s3.put("bucket/a & b", b"first", &[]).await?, content::random(1_500_000));
    s3.put_in_parts("bucket/a & b", &[&large[..2000], &large[2000..]], &[])
        .await?;
    assert!(process.read_file("bucket/a & b").await.is_ok_and(|read| read == large));
    for stranger in [&reader, &gateway.anonymous()] {
        assert_eq!(
            stranger
                .delete("bucket/a & b", None)
                .await
                .expect_err("it may not write")
                .code(),
            "AccessDenied"
        );
    }

    // Unlike a crash, a stop stores the buffered writes.
    let file = process
        .open("bucket/open", OFlags::WRONLY | OFlags::CREATE, 0o644)
        .await
        .expect("a file can be created");
    assert_eq!(file.write_at(0, b"buffered").await, Ok(()));
    cluster::stop(mount.host).await;
    cluster::crash(gateway.host);
    assert_eq!(file.close().await, Err(Errno::NOTCONN));
    assert!(
        reader
            .get("bucket/open", None)
            .await
            .is_err_and(|error| error.is_outage())
    );
    cluster::start(mount.host);
    cluster::start(gateway.host);
    mount.ready().await;
    until("the gateway serves again", DEADLINE, async || {
        s3.list("bucket", "").await.is_ok()
    })
    .await;
    assert_eq!(reader.get("bucket/open", None).await?, b"buffered");

    s3.delete("bucket/a & b", None).await?;
    s3.copy("bucket/a & b", first.as_deref(), "bucket/copy").await?;
    assert_eq!(process.read_file("bucket/copy").await, Ok(b"first".to_vec()));
    assert_eq!(reader.list("bucket", "").await?, ["copy", "open"]);
    let versions = reader.versions("bucket", "a &").await?;
    assert!(
        versions
            .iter()
            .map(|version| version.is_delete_marker)
            .eq([true, false, false])
    );
    assert_eq!(Some(&versions[2].id), first.as_ref());
    Ok(())
}
