//! The example in `object-store.md` of release 0.4.0.

use gabion_client::{Client, FsPath};
use gabion_object_store::GabionStore;
use object_store::{ObjectStore, ObjectStoreExt, PutMode, path::Path};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    // The directory must exist. To use a bucket of the S3 gateway, open /s3/BUCKET.
    let store = GabionStore::open(Client::from_env().await?, &FsPath::parse("/lake")?).await?;

    let key = Path::from("table/head");
    let first = store.put_opts(&key, "1".into(), PutMode::Create.into()).await?;
    // This fails if another writer has changed the object since the first put.
    store
        .put_opts(&key, "2".into(), PutMode::Update(first.into()).into())
        .await?;
    assert_eq!(store.get(&key).await?.bytes().await?, "2");
    Ok(())
}
