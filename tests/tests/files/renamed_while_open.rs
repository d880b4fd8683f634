//! Files that get another name while programs have them open: who reads or writes one goes on with it, and never meets
//! the file that gets its old name.

#![allow(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

use std::io::Read as _;

use gabion_client::{Client, CreateOptions, ErrorCode, File, FileStream};
use gabion_tests::cluster::{Cluster, fs_path};
use gabion_tests::load::{connect, get, put};
use gabion_tests::{DEADLINE, MIB, content, until};

use crate::common::SHORT_TOKENS;

/// More than a reader asks for ahead.
const LENGTH: u64 = 40 * MIB;
const PATH: &str = "/a/b/file";

/// A file in chunks of 1 MiB.
fn store(cluster: &Cluster, client: &Client, path: &str, bytes: &[u8]) {
    let options = CreateOptions {
        chunk_bytes: Some(MIB),
        parents: true,
        replace: true,
        ..CreateOptions::default()
    };
    cluster.runtime().block_on(put(client, path, bytes, options)).unwrap();
}

fn gabion(cluster: &Cluster, line: &[&str]) {
    cluster.gabion().args(line).run().ok();
}

/// Waits until every token that anybody got for a file's chunks so far has expired.
fn await_expiry(cluster: &Cluster, client: &Client, path: &str) {
    let (_, extents) = cluster.runtime().block_on(client.locate(&fs_path(path))).unwrap();
    let (operator, replica) = (client.operator(), &extents[0].replicas[0]);
    until("the tokens expire", DEADLINE, || {
        let verified = operator.verify_replica(&extents[0], replica);
        let error = cluster.runtime().block_on(verified).err()?;
        (error.code() == ErrorCode::BadToken).then_some(())
    });
}

fn read_on(cluster: &Cluster, stream: &mut FileStream, into: &mut Vec<u8>, more: u64) {
    let enough = into.len() + usize::try_from(more).unwrap();
    while into.len() < enough {
        let next = cluster.runtime().block_on(stream.next());
        match next.unwrap_or_else(|error| panic!("after {} bytes: {}", into.len(), error.report())) {
            Some(bytes) => into.extend_from_slice(&bytes),
            None => return,
        }
    }
}

#[test]
fn a_reader_goes_on_while_its_file_is_renamed_and_removed() {
    let cluster = Cluster::plan().masters(1).master_tables(SHORT_TOKENS).start();
    let client = cluster.runtime().block_on(connect(&cluster.access()));
    let (whole, other) = (content::bytes(1, LENGTH), content::bytes(2, LENGTH));
    store(&cluster, &client, PATH, &whole);
    let file = cluster.runtime().block_on(client.open(&fs_path(PATH))).unwrap();
    let (mut stream, mut read) = (file.stream(), Vec::new());
    read_on(&cluster, &mut stream, &mut read, 1);
    for line in [&["mv", PATH, "/a/b/old"][..], &["mv", "/a", "/z"], &["rm", "-r", "/z"]] {
        gabion(&cluster, line);
        store(&cluster, &client, PATH, &other);
        await_expiry(&cluster, &client, PATH);
        read_on(&cluster, &mut stream, &mut read, LENGTH / 4);
    }
    read_on(&cluster, &mut stream, &mut read, LENGTH);
    assert!(read == whole, "it read {} bytes, not all its own", read.len());

    // Nobody can get the file back: it stays for those who come back for it, if there is room. Else they are told so. Never do
    // they get another file's bytes, or zeros.
    gabion(&cluster, &["trash", "empty", "--yes"]);
    await_expiry(&cluster, &client, PATH);
    match cluster.runtime().block_on(file.read_at(0, LENGTH)) {
        Ok(read) => assert!(read == whole, "it read what is not its own"),
        Err(error) => assert!(error.report().contains(PATH), "{}", error.report()),
    }
    // On a busy machine, the last upload may have avoided a slow chunkserver.
    cluster.await_whole(DEADLINE);
    cluster.assert_clean();
}

/// The live file is the same inode, and has other bytes by then.
#[test]
fn a_reader_of_a_snapshot_stays_in_it() {
    let cluster = Cluster::plan().masters(1).master_tables(SHORT_TOKENS).start();
    let client = cluster.runtime().block_on(connect(&cluster.access()));
    let whole = content::bytes(1, LENGTH);
    store(&cluster, &client, PATH, &whole);
    gabion(&cluster, &["snapshot", "create", "/a@first"]);
    gabion(&cluster, &["ln", "-s", "/a/.snapshot/first", "/newest"]);
    let link = fs_path("/newest/b/file");
    let file = cluster.runtime().block_on(client.open(&link)).unwrap();
    let live = cluster.runtime().block_on(client.open_file(&fs_path(PATH))).unwrap();
    cluster
        .runtime()
        .block_on(live.write_at(0, content::bytes(2, LENGTH)))
        .unwrap();
    gabion(&cluster, &["rm", "/newest"]);
    gabion(&cluster, &["mv", "/a", "/z"]);
    await_expiry(&cluster, &client, "/z/b/file");
    let (mut stream, mut read) = (file.stream(), Vec::new());
    read_on(&cluster, &mut stream, &mut read, LENGTH);
    assert!(read == whole, "it read what is there now");
    cluster.assert_clean();
}

/// `gabion cat` into a pipe that nobody reads for a while, as into a pager.
#[test]
fn a_command_goes_on_with_its_file() {
    let cluster = Cluster::plan().masters(1).master_tables(SHORT_TOKENS).start();
    let client = cluster.runtime().block_on(connect(&cluster.access()));
    let whole = content::bytes(1, LENGTH);
    store(&cluster, &client, PATH, &whole);
    let mut cat = cluster.gabion().args(["cat", PATH]).start_piped();
    let mut stdout = cat.stdout.take().unwrap();
    let mut read = vec![0; 1000];
    stdout.read_exact(&mut read).unwrap();
    gabion(&cluster, &["mv", "/a", "/z"]);
    await_expiry(&cluster, &client, "/z/b/file");
    stdout.read_to_end(&mut read).unwrap();
    cat.wait().ok();
    assert!(read == whole, "{} bytes came", read.len());
}

fn append(cluster: &Cluster, file: &File, bytes: &[u8]) -> Result<u64, gabion_client::Error> {
    cluster.runtime().block_on(file.append(bytes.to_vec()))
}

/// Each large part needs chunks, which are granted for a path.
#[test]
fn a_writer_goes_on_where_its_file_is() {
    let cluster = Cluster::borrowed();
    let client = cluster.runtime().block_on(connect(&cluster.access()));
    store(&cluster, &client, "/a/b/log", b"begun ");
    let open = || {
        cluster
            .runtime()
            .block_on(client.open_file(&fs_path("/a/b/log")))
            .unwrap()
    };
    let files = [open(), open(), open(), open()];
    let part = |number: usize| content::bytes(number as u64, 300_000);
    append(&cluster, &files[0], &part(0)).unwrap();
    gabion(&cluster, &["mv", "/a/b/log", "/a/b/old"]);
    append(&cluster, &files[1], &part(1)).unwrap();
    gabion(&cluster, &["mv", "/a", "/z"]);
    append(&cluster, &files[0], &part(2)).unwrap();
    append(&cluster, &files[2], &part(3)).unwrap();

    // The quotas count that are above it now.
    gabion(&cluster, &["mkdir", "/tight"]);
    cluster
        .operator()
        .args(["quota", "set", "/tight", "--bytes", "1500000"])
        .run()
        .ok();
    gabion(&cluster, &["mv", "/z/b/old", "/tight/log"]);
    let error = append(&cluster, &files[3], &content::bytes(9, MIB)).unwrap_err();
    assert_eq!(error.code(), ErrorCode::QuotaExceeded, "{}", error.report());
    gabion(&cluster, &["mv", "/tight/log", "/free"]);
    append(&cluster, &files[3], &part(4)).unwrap();

    let whole = cluster.runtime().block_on(get(&client, "/free")).unwrap();
    let expected: Vec<u8> = b"begun ".iter().copied().chain((0..5).flat_map(part)).collect();
    assert!(whole == expected, "{} bytes are there", whole.len());

    // A file that is being uploaded appears where its directory is by then.
    let new = content::bytes(10, 3 * MIB);
    cluster
        .runtime()
        .block_on(async {
            let mut writer = client.create(&fs_path("/z/b/new"), CreateOptions::default()).await?;
            writer.write(&new[..MIB as usize]).await?;
            client.move_to(&fs_path("/z"), &fs_path("/y")).await?;
            writer.write(&new[MIB as usize..]).await?;
            writer.finish().await
        })
        .unwrap();
    assert!(cluster.runtime().block_on(get(&client, "/y/b/new")).unwrap() == new);
    cluster.assert_clean();
}
