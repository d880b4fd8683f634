//! Files that get another name while they are open.

use std::sync::Arc;

use gabion_protocol::ErrorCode;

use super::fakes::{CHUNK, Cluster, at};
use super::writes::content;
use crate::{Client, CreateOptions, FileReader};

const LEN: usize = 3 * CHUNK as usize + 70_000;

async fn write(client: &Client, path: &str, bytes: &[u8]) {
    let mut writer = client.create(&at(path), CreateOptions::default()).await.unwrap();
    writer.write(bytes).await.unwrap();
    writer.finish().await.unwrap();
}

/// A file that is open, and whose readers have to ask the masters again before each read.
async fn opened() -> (Arc<Cluster>, Client, FileReader) {
    let cluster = Cluster::start(1, 3).await;
    let client = cluster.client().await;
    write(&client, "/a/b/file", &content(LEN)).await;
    let file = client.open(&at("/a/b/file")).await.unwrap();
    (cluster, client, file)
}

fn rename(cluster: &Cluster, from: &str, to: &str) {
    cluster.state.lock().rename(&at(from), &at(to));
}

/// Every replica is refused once, so that the next read asks the masters.
fn expire_tokens(cluster: &Cluster) {
    (1..=3).for_each(|id| cluster.server(id, |server| server.refuse_tokens = 1));
}

/// The first bytes, after the masters were asked for the file again.
async fn read_anew(cluster: &Cluster, file: &FileReader) -> Result<(), crate::Error> {
    expire_tokens(cluster);
    let read = file.read_at(0, 1000).await?;
    assert!(read == content(1000), "bytes of another file");
    Ok(())
}

#[gabion_simulated_kernel::test]
async fn a_reader_stays_with_its_file_whatever_gets_its_name() {
    let (cluster, client, file) = opened().await;
    let mut stream = file.stream();
    let mut read = stream.next().await.unwrap().unwrap().to_vec();
    for (from, to) in [("/a/b/file", "/a/b/old"), ("/a/b", "/c"), ("/c/old", "/last")] {
        rename(&cluster, from, to);
        read_anew(&cluster, &file).await.unwrap();
    }
    rename(&cluster, "/nothing", "/a");
    rename(&cluster, "/nothing", "/a/b");
    write(&client, "/a/b/file", &vec![7; LEN]).await;
    expire_tokens(&cluster);
    while let Some(next) = stream.next().await.unwrap() {
        read.extend_from_slice(&next);
    }
    assert!(read == content(LEN));
    read_anew(&cluster, &file).await.unwrap();

    // It is told what became of its file by the name it has for it.
    cluster.state.lock().forget_files();
    let error = read_anew(&cluster, &file).await.unwrap_err();
    assert_eq!(error.code(), ErrorCode::NotFound);
    assert!(error.report().contains("cannot read /a/b/file"), "{}", error.report());
    write(&client, "/a/b/file", &vec![7; LEN]).await;
    let error = read_anew(&cluster, &file).await.unwrap_err();
    assert_eq!(error.code(), ErrorCode::Conflict, "{}", error.report());
}

#[gabion_simulated_kernel::test]
async fn a_writer_of_large_parts_stays_with_its_file() {
    let cluster = Cluster::start(1, 3).await;
    let client = cluster.client().await;
    let part = |number: usize| content(200_000 + number);
    let path = at("/a/b/log");
    client.create_empty(&path, CreateOptions::default()).await.unwrap();
    let open = async || client.open_file(&path).await.unwrap();
    let (first, second, third) = (open().await, open().await, open().await);
    first.append(part(0)).await.unwrap();
    rename(&cluster, "/a", "/c");
    first.append(part(1)).await.unwrap();
    second.append(part(2)).await.unwrap();
    // Renamed between the question where it is and the command.
    cluster.state.lock().renamed_first = Some((at("/c/b"), at("/d")));
    third.append(part(3)).await.unwrap();
    let mut appender = open_at(&client, "/d/log").await.appender();
    rename(&cluster, "/d", "/e");
    appender.write(part(4)).await.unwrap();
    appender.finish().await.unwrap();
    let whole: Vec<u8> = (0..5).flat_map(part).collect();
    assert!(client.read(&at("/e/log")).await.unwrap() == whole);

    let gone = open_at(&client, "/e/log").await;
    cluster.state.lock().forget_files();
    let error = gone.append(part(5)).await.unwrap_err();
    assert_eq!(error.code(), ErrorCode::NotFound);
    assert!(error.report().contains("cannot append to /e/log"), "{}", error.report());
}

async fn open_at(client: &Client, path: &str) -> crate::File {
    client.open_file(&at(path)).await.unwrap()
}
