//! Makes calls with the client library, as the command line does.

use gabion_client::{AttributeChange, Client, DirOptions, Error};
use rustix::io::Errno;

use crate::data::content::{self, MIB};
use crate::tree::model::call::{Action, Call, DIRECTORY_MODE};
use crate::tree::model::exceptions::errno;
use crate::tree::model::image::{Image, is_listing};
use crate::tree::site::{at, insist};

/// Repeats the call after outages.
pub(crate) async fn call(client: &Client, call: &Call, image: &Image) -> Result<bool, Errno> {
    insist(async || attempt(client, call, image).await)
        .await
        .map_err(|error| refusal(&error))
}

pub(crate) async fn call_once(client: &Client, call: &Call, image: &Image) -> Result<bool, Errno> {
    attempt(client, call, image).await.map_err(|error| refusal(&error))
}

fn refusal(error: &Error) -> Errno {
    tracing::info!(%error, "the library has refused a call");
    errno(error)
}

async fn attempt(client: &Client, call: &Call, image: &Image) -> Result<bool, Error> {
    let path = &at(&call.path);
    match &call.action {
        Action::Read => return Ok(Some(&client.read(path).await?) == image.content(&call.path)),
        Action::List => {
            let names = client.list_all(path).await?.into_iter().map(|entry| entry.name);
            return Ok(is_listing(image, &call.path, names.collect()));
        }
        Action::Upload(bytes) => content::upload(client, path, bytes, 2 * MIB).await?,
        Action::Append(bytes) => {
            let file = client.open_file(path).await?;
            file.append(bytes.clone()).await?;
            close(file).await;
        }
        Action::Overwrite(offsets, bytes) => {
            let file = client.open_file(path).await?;
            for &offset in offsets {
                file.write_at(offset as u64, bytes.clone()).await?;
            }
            close(file).await;
        }
        Action::Truncate(length) => {
            let file = client.open_file(path).await?;
            file.truncate(*length as u64).await?;
            close(file).await;
        }
        Action::MakeDirectory => drop(
            client
                .create_dir_with(path, DirOptions::default().mode(DIRECTORY_MODE))
                .await?,
        ),
        Action::Remove => drop(client.move_all_to_trash(path).await?),
        Action::Rename(to) => drop(client.move_over(path, &at(to)).await?),
        Action::SetMode(mode) => drop(client.set_attributes(path, Some(*mode), None).await?),
        Action::SetAcl(mode) => {
            let letters = |shift: u32| {
                String::from_iter(
                    "rwx"
                        .chars()
                        .zip([4, 2, 1])
                        .filter(|(_, bit)| mode >> shift & bit != 0)
                        .map(|(letter, _)| letter),
                )
            };
            let value = format!(
                "u::{},u:guest:rwx,g::rwx,m::{},o::{}",
                letters(6),
                letters(3),
                letters(0)
            )
            .into_bytes();
            let name = gabion_protocol::permissions::ACCESS_ACL.to_owned();
            client
                .change_attributes(path, AttributeChange::Set { name, value })
                .await?;
        }
        Action::SetOwner(owner) => {
            let change = AttributeChange::Owner {
                owner: Some(owner.to_string()),
                group: None,
            };
            client.change_attributes(path, change).await?;
        }
        Action::Rewrite(_) | Action::Link(_) => unreachable!("the library does not offer {call}"),
    }
    Ok(true)
}

/// Ends the draft of a versioned file. Its changes are already stored, so a failure does not count as one of the call.
async fn close(file: gabion_client::File) {
    if let Err(error) = file.close().await {
        tracing::info!(%error, "tree: a file was not closed");
    }
}
