//! The example in `library.md` and `README.md` of release 0.4.0.

use gabion_client::{Client, CreateOptions, FsPath};

#[tokio::main]
async fn main() -> Result<(), gabion_client::Error> {
    // Like the command line, this reads the environment, then ~/.config/gabion/config.toml, then /etc/gabion/client.toml.
    let client = Client::from_env().await?;
    let path = FsPath::parse("/greeting")?;

    let mut file = client.create(&path, CreateOptions::default()).await?;
    file.write("hello").await?;
    file.finish().await?; // succeeds only when all replicas are on disk

    assert_eq!(client.read(&path).await?, "hello");
    Ok(())
}
