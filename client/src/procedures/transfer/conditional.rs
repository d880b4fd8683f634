//! Sets the attributes of an entry of the cluster, unless another client has changed it since the command saw it.
//!
//! Otherwise another client's content would get our owner and our time, and `sync --quick` would take it for our file.

use gabion_protocol::limits::BATCH_ROWS_MAX;
use gabion_protocol::messages::master::{EditAction, FileTime};

use super::exact::mutation;
use crate::procedures::tree::listing::Node;
use crate::{
    AttributeChange, AttributeFilter, AttributeUpdate, Attributes, ChangeOptions, Client, Entry, Error, ErrorCode,
    FsPath, Ino, Metadata, Precondition,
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
        let found = client.at(Ino::ROOT).stat(path, AttributeFilter::All).await?;
        let precondition = match found.entry.is_file() {
            true => Precondition::Version(found.version()),
            false => Precondition::Inode(found.entry.ino),
        };
        Ok(Self {
            client,
            path,
            precondition: is_as_seen(&found, seen).then_some(precondition),
            entry: found.entry,
            attributes: found.attributes,
        })
    }

    /// Makes the changes of `update`, if there are any, and sets the exact time `modified`, if it is given.
    ///
    /// # Errors
    /// [`ErrorCode::Conflict`] if another client has replaced the entry or changed its content.
    pub(crate) async fn update(
        &self,
        mut update: AttributeUpdate,
        mut modified: Option<FileTime>,
    ) -> Result<(), Error> {
        while update != AttributeUpdate::default() || modified.is_some() {
            let changes = update.changes.split_off(update.changes.len().min(BATCH_ROWS_MAX));
            let options = ChangeOptions {
                attributes: update,
                ..self.precondition.ok_or_else(|| self.conflict())?.into()
            };
            let changed = match modified.take() {
                None => self.client.at(Ino::ROOT).update(self.path, options).await.map(drop),
                exact => {
                    let change = mutation(self.path, EditAction::Update, options, exact);
                    self.client.mutate(vec![change]).await.map(drop)
                }
            };
            match changed {
                Err(error) if error.code() == ErrorCode::PreconditionFailed => return Err(self.conflict()),
                changed => changed?,
            }
            update = AttributeUpdate {
                changes,
                ..AttributeUpdate::default()
            };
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

/// Returns whether `found` still has the content of `seen`. Only the kind and the target count for a directory, for a symlink, and for
/// a file of which nothing else was seen.
fn is_as_seen(found: &Metadata, seen: &Node) -> bool {
    let entry = &found.entry;
    let has_same_bytes = match seen.version {
        Some(version) => version == found.version(),
        None => entry
            .known_crc()
            .zip(seen.crc)
            .is_none_or(|(found, seen)| found == seen),
    };
    let is_unchanged = |modified_ms| (entry.length, entry.modified_ms) == (seen.length, modified_ms) && has_same_bytes;
    entry.kind == seen.kind && (!entry.is_file() || seen.modified_ms.is_none_or(is_unchanged))
}

/// Returns the changes that turn the attributes `found` into `wanted`.
pub(crate) fn attribute_changes(wanted: Attributes, found: &Attributes) -> Vec<AttributeChange> {
    let mut changes = Vec::new();
    if (&wanted.owner, &wanted.group) != (&found.owner, &found.group) {
        changes.push(AttributeChange::Owner {
            owner: Some(wanted.owner),
            group: Some(wanted.group),
        });
    }
    for (name, _) in &found.extended {
        if !wanted.extended.iter().any(|(kept, _)| kept == name) {
            changes.push(AttributeChange::Remove { name: name.clone() });
        }
    }
    for attribute in wanted.extended {
        if !found.extended.contains(&attribute) {
            let (name, value) = attribute;
            changes.push(AttributeChange::Set { name, value });
        }
    }
    changes
}
