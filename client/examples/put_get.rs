//! Stores a file and reads it back: `cargo run --example put_get -- /greeting`

#![allow(clippy::print_stdout)]

use gabion_client::{Client, CreateOptions, FsPath};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let path = std::env::args().nth(1).ok_or("usage: put_get PATH")?;
    let path = FsPath::parse(&path)?;

    // The environment or a configuration file says where the masters are, and which key is ours.
    let client = Client::from_env().await?;

    // The file appears when `finish` returns: whole, and on the disks of all its replicas.
    let options = CreateOptions::default().parents(true).replace(true);
    let mut file = client.create(&path, options).await?;
    file.write("Hello, ").await?;
    file.write("world!\n").await?;
    let entry = file.finish().await?;
    println!("{path} has {} bytes", entry.length);

    // A small file can be read in one go, and a part of any file.
    let all = client.read(&path).await?;
    print!("{}", String::from_utf8_lossy(&all));
    let part = client.open(&path).await?.read_at(7, 5).await?;
    println!("{}", String::from_utf8_lossy(&part));

    // Errors say what they are.
    match client.create(&path, CreateOptions::default()).await {
        Err(error) if error.is_already_exists() => println!("{path} already exists, and is replaced only on request"),
        Err(error) => return Err(error.into()),
        Ok(_) => println!("another client has removed {path}"),
    }
    Ok(())
}
