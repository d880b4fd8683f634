//! The same operations on objects, through the client library or through S3.

use std::sync::Arc;

use anyhow::{Result, ensure};
use gabion_client::{AttributeFilter, Client, CreateOptions, FsPath, KeyQuery, objects};
use reqwest::Method;

use super::endpoint::{Bucket, Payload};

/// What is done with a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Operation {
    Put {
        is_signed: bool,
    },
    Get,
    /// Lists the first page of all keys, which must have so many.
    List {
        keys: u64,
    },
    /// Lists so many versions.
    ListVersions {
        keys: u64,
    },
    Delete,
}

/// Where objects are stored.
#[derive(Clone)]
pub(crate) enum Target {
    /// A directory of the cluster.
    Native(Client, FsPath),
    S3(Arc<Bucket>),
}

impl Target {
    /// Runs `operation` on the object `key`, whose content is `payload`. An answer that is short is an error.
    pub(crate) async fn run(&self, operation: Operation, key: &str, payload: Payload) -> Result<()> {
        let expected = match operation {
            Operation::Get => payload.bytes.len() as u64,
            Operation::List { keys } | Operation::ListVersions { keys } => keys,
            Operation::Put { .. } | Operation::Delete => 0,
        };
        let received = match self {
            Self::Native(client, directory) => natively(client, directory, operation, key, payload).await?,
            Self::S3(bucket) => through_s3(bucket, operation, key, payload).await?,
        };
        ensure!(
            received as u64 == expected,
            "{operation:?} returned {received} bytes or keys instead of {expected}"
        );
        Ok(())
    }
}

/// Returns the number of bytes or keys that were read.
async fn natively(
    client: &Client,
    directory: &FsPath,
    operation: Operation,
    key: &str,
    payload: Payload,
) -> Result<usize> {
    let (path, mut received) = (directory.join(key)?, 0);
    match operation {
        Operation::Put { .. } => {
            let options = CreateOptions::default()
                .replace(true)
                .length_hint(payload.bytes.len() as u64);
            let mut file = client.create(&path, options).await?;
            file.write(&payload.bytes).await?;
            file.finish().await?;
        }
        Operation::Get => {
            let mut stream = client.open(&path).await?.stream();
            while let Some(bytes) = stream.next().await? {
                received += bytes.len();
            }
        }
        Operation::List { .. } => {
            let query = KeyQuery {
                attributes: AttributeFilter::Named(vec![objects::ETAG.to_owned()]),
                ..KeyQuery::default()
            };
            received = client.list_keys(directory, query).await?.keys.len();
        }
        Operation::ListVersions { keys } => {
            let query = KeyQuery {
                limit: keys as u32,
                ..KeyQuery::default()
            };
            received = client.list_versions(directory, query).await?.versions.len();
        }
        Operation::Delete => drop(client.delete(&path).await?),
    }
    Ok(received)
}

/// Returns the number of bytes or keys that were read.
async fn through_s3(bucket: &Bucket, operation: Operation, key: &str, payload: Payload) -> Result<usize> {
    let (object, nothing, mut received) = (format!("/{key}"), Payload::default(), 0);
    let count = |bytes: &[u8]| received += bytes.len();
    match operation {
        Operation::Put { .. } => bucket.call(Method::PUT, &object, payload, |_| ()).await?,
        Operation::Get => bucket.call(Method::GET, &object, nothing, count).await?,
        Operation::List { .. } => received = count_keys(bucket, "?list-type=2").await?,
        Operation::ListVersions { keys } => {
            received = count_keys(bucket, &format!("?max-keys={keys}&versions=")).await?
        }
        Operation::Delete => bucket.call(Method::DELETE, &object, nothing, |_| ()).await?,
    }
    Ok(received)
}

async fn count_keys(bucket: &Bucket, query: &str) -> Result<usize> {
    let mut xml = Vec::new();
    let keep = |bytes: &[u8]| xml.extend_from_slice(bytes);
    bucket.call(Method::GET, query, Payload::default(), keep).await?;
    Ok(str::from_utf8(&xml)?.matches("<Key>").count())
}
