//! Sets the attributes of an entry of the cluster, unless another client has changed it since the command saw it.
//!
//! Otherwise another client's content would get our owner and our time, and `sync --quick` would take it for our file.

use gabion_protocol::limits::BATCH_ROWS_MAX;

use crate::procedures::tree::listing::Node;
use crate::{
    AttributeChange, AttributeFilter, AttributeUpdate, Attributes, ChangeOptions, Client, Entry, Error, ErrorCode,
    FsPath, Ino, LinkAttributes, Precondition,
};

/// A file, directory or symlink whose attributes are about to be set.
#[derive(Debug)]
pub(crate) struct Current<'a> {
    client: &'a Client,
    path: &'a FsPath,
    pub(crate) entry: Entry,
    pub(crate) attributes: Attributes,
    /// What the masters check with each change; `None` if the entry has changed already.
    precondition: Option<Precondition>,
}

impl<'a> Current<'a> {
    /// Reads what is at `path`, without following a symlink at its end. `seen` is what the command expects there.
    pub(crate) async fn read(client: &'a Client, path: &'a FsPath, seen: &Node) -> Result<Self, Error> {
        let (version, entry, attributes) = match client.at(Ino::ROOT).stat(path, AttributeFilter::All).await {
            Ok(found) => (Some(found.version()), found.entry, found.attributes),
            Err(error) if needs_upgrade(&error) => (None, client.stat(path).await?, client.attributes(path).await?),
            Err(error) => return Err(error),
        };
        let version = version.filter(|_| entry.is_file());
        let precondition = version.map_or(Precondition::Inode(entry.ino), Precondition::Version);
        Ok(Self {
            client,
            path,
            precondition: is_as_seen(&entry.clone().into(), seen).then_some(precondition),
            entry,
            attributes,
        })
    }

    /// Makes the changes of `update`, if there are any.
    ///
    /// # Errors
    /// [`ErrorCode::Conflict`] if another client has replaced the entry or changed its content.
    pub(crate) async fn update(&self, mut update: AttributeUpdate) -> Result<(), Error> {
        while update != AttributeUpdate::default() {
            let changes = update.changes.split_off(update.changes.len().min(BATCH_ROWS_MAX));
            let options = ChangeOptions {
                attributes: update.clone(),
                ..self.precondition.ok_or_else(|| self.conflict())?.into()
            };
            match self.client.at(Ino::ROOT).update(self.path, options).await {
                Ok(_) => {}
                Err(error) if error.code() == ErrorCode::PreconditionFailed => return Err(self.conflict()),
                Err(error) if needs_upgrade(&error) => self.update_at_first_level(update).await?,
                Err(error) => return Err(error),
            }
            update = AttributeUpdate {
                changes,
                ..AttributeUpdate::default()
            };
        }
        Ok(())
    }

    /// A cluster at feature level 1 has no conditional changes, and stores no extended attributes of symlinks.
    async fn update_at_first_level(&self, update: AttributeUpdate) -> Result<(), Error> {
        let (client, path, modified_ms) = (self.client, self.path, update.modified_ms);
        if self.entry.target().is_some() {
            let owners = update.changes.into_iter().find_map(|change| match change {
                AttributeChange::Owner { owner, group } => Some((owner, group)),
                _ => None,
            });
            let (owner, group) = owners.unwrap_or_default();
            let attributes = LinkAttributes {
                modified_ms,
                owner,
                group,
            };
            return client.set_link_attributes(path, attributes).await.map(drop);
        }
        for change in update.changes {
            client.change_attributes(path, change).await?;
        }
        if update.mode.is_some() || modified_ms.is_some() {
            client.set_attributes(path, update.mode, modified_ms).await?;
        }
        Ok(())
    }

    fn conflict(&self) -> Error {
        Error::refused(
            ErrorCode::Conflict,
            format!(
                "the attributes of {} were not set, because another client has changed it",
                self.path
            ),
            "run the same command again",
        )
    }
}

fn needs_upgrade(error: &Error) -> bool {
    matches!(error.code(), ErrorCode::Protocol | ErrorCode::WrongVersion)
}

/// Returns whether `found` still has the content of `seen`. Of a directory or a symlink, only the kind and the target count.
fn is_as_seen(found: &Node, seen: &Node) -> bool {
    let may_have_same_bytes = found.crc.zip(seen.crc).is_none_or(|(found, seen)| found == seen);
    let has_same_bytes = may_have_same_bytes && found.modified_ms == seen.modified_ms;
    found.kind == seen.kind && (!found.is_file() || found.length == seen.length && has_same_bytes)
}
