//! Runs each argument as an SQL statement with DataFusion. `gabion://cluster/PATH` is a file or directory of the cluster
//! that the environment names, as for the command line.

use std::error::Error;
use std::sync::Arc;

use datafusion::execution::object_store::ObjectStoreUrl;
use datafusion::prelude::SessionContext;
use gabion_client::{Client, FsPath};
use gabion_object_store::GabionStore;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let store = GabionStore::open(Client::from_env().await?, &FsPath::root()).await?;
    let session = SessionContext::new();
    session.register_object_store(ObjectStoreUrl::parse("gabion://cluster")?.as_ref(), Arc::new(store));
    for statement in std::env::args().skip(1) {
        session.sql(&statement).await?.show().await?;
    }
    Ok(())
}
