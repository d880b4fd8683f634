//! Carries operations out with the client library, and translates the answers into the model's terms.

use std::collections::BTreeMap;

use gabion_client::{
    Client, CreateOptions, DirOptions, Entry, EntryKind, Error, ErrorCode, FsPath, LinkOptions, Removed,
};

use crate::model::{Op, Seen, Shape, Told, bits, bytes};

fn fs_path(path: &str) -> FsPath {
    path.parse().expect("the path is valid")
}

/// Lists `directory`. The names in the root that are longer than a letter belong to other tests, and are left out.
async fn list(client: &Client, root: &str, directory: &str) -> Result<Vec<Entry>, Error> {
    let mut entries = client.list_all(&fs_path(&format!("{root}{directory}"))).await?;
    entries.retain(|entry| directory.len() > 1 || entry.name.len() == 1);
    Ok(entries)
}

fn seen(entry: &Entry) -> Seen {
    let tag = u64::try_from(entry.modified_ms).unwrap_or(u64::MAX);
    let node = match &entry.kind {
        EntryKind::Directory => Shape::Directory { tag: entry.mode.into() },
        EntryKind::File => Shape::File { tag, crc: entry.crc },
        EntryKind::Link { target } => Shape::Link {
            tag,
            target: target.clone(),
        },
    };
    Seen {
        node,
        bytes: entry.length,
    }
}

fn removed(removed: Removed) -> Told {
    Told::Removed {
        files: removed.files,
        directories: removed.directories,
        bytes: removed.bytes,
    }
}

fn options(replace: bool, tag: u64, content: &[u8]) -> CreateOptions {
    CreateOptions {
        replace,
        modified_ms: Some(tag as i64),
        length_hint: Some(content.len() as u64),
        ..CreateOptions::default()
    }
}

/// Carries `op` out. A refusal by the masters is an answer.
///
/// # Errors
/// If there was no answer.
pub async fn ask(client: &Client, op: &Op) -> Result<Told, Error> {
    match call(client, op).await {
        Err(error) if is_refusal(&error) => Ok(Told::Refused(error.code())),
        told => told,
    }
}

async fn call(client: &Client, op: &Op) -> Result<Told, Error> {
    Ok(match op {
        Op::Mkdir { path, tag } => {
            let options = DirOptions::default().mode(bits(*tag));
            Told::Entry(seen(&client.create_dir_with(&fs_path(path), options).await?))
        }
        Op::Create { path, replace, tag } => {
            let made = client
                .create_empty(&fs_path(path), options(*replace, *tag, &[]))
                .await?;
            Told::Entry(seen(&made))
        }
        Op::Put { path, replace, tag } => {
            let content = bytes(*tag);
            let mut writer = client.create(&fs_path(path), options(*replace, *tag, &content)).await?;
            writer.write(&content).await?;
            writer.finish().await?;
            Told::Done
        }
        Op::Link {
            path,
            target,
            replace,
            tag,
        } => {
            let options = LinkOptions {
                replace: *replace,
                modified_ms: Some(*tag as i64),
                ..LinkOptions::default()
            };
            Told::Entry(seen(&client.link(target, &fs_path(path), options).await?))
        }
        Op::Rename { from, to, replace } => {
            let (from, to) = (fs_path(from), fs_path(to));
            let moved = match replace {
                true => client.move_over(&from, &to).await?,
                false => client.move_to(&from, &to).await?,
            };
            Told::Entry(seen(&moved))
        }
        Op::Remove { path, recursive, trash } => {
            let path = fs_path(path);
            removed(match (trash, recursive) {
                (true, true) => client.move_all_to_trash(&path).await?.removed,
                (true, false) => client.move_to_trash(&path).await?.removed,
                (false, true) => client.delete_all(&path).await?,
                (false, false) => client.delete(&path).await?,
            })
        }
        Op::Touch { path, tag } => {
            let (mode, time) = (Some(bits(*tag)), Some(*tag as i64));
            Told::Entry(seen(&client.set_attributes(&fs_path(path), mode, time).await?))
        }
        Op::Stat { path } => Told::Entry(seen(&client.stat(&fs_path(path)).await?)),
        Op::Resolve { path } => {
            let (path, entry) = client.resolve(&fs_path(path)).await?;
            Told::Resolved(path.to_string(), seen(&entry))
        }
        Op::List { path } => {
            let entries = list(client, "", path).await?;
            Told::Names(entries.iter().map(|entry| (entry.name.clone(), seen(entry))).collect())
        }
        Op::Read { path } => Told::Content(client.read(&fs_path(path)).await?.to_vec()),
        Op::Snapshot => unreachable!("it is made by one who looks at it later"),
    })
}

/// Whether the masters looked at it and said no.
fn is_refusal(error: &Error) -> bool {
    matches!(
        error.code(),
        ErrorCode::NotFound
            | ErrorCode::Exists
            | ErrorCode::IsDirectory
            | ErrorCode::NotDirectory
            | ErrorCode::NotEmpty
            | ErrorCode::InvalidArgument
            | ErrorCode::LimitExceeded
    )
}

/// What is below a directory that nobody changes.
///
/// # Errors
/// If a directory cannot be listed.
pub async fn everything(client: &Client, root: &str) -> Result<BTreeMap<String, Seen>, Error> {
    let (mut all, mut directories) = (BTreeMap::new(), vec![String::new()]);
    while let Some(directory) = directories.pop() {
        for entry in list(client, root, &directory).await? {
            let path = format!("{directory}/{}", entry.name);
            if entry.is_directory() {
                directories.push(path.clone());
            }
            all.insert(path, seen(&entry));
        }
    }
    Ok(all)
}
