//! Names a volume's keys, and gives or ends their access.

use gabion_client::{KeyChange, Right, Role};
use gabion_protocol::keys::{hex, sha256};
use gabion_protocol::limits::KEY_NAME_BYTES_MAX;
use gabion_protocol::text::cut;

use super::volumes::{Controller, Record};
use crate::messages::KEY_ENTRY;
use crate::status::{Code, Status, found};

const SUFFIX_BYTES: usize = 8;

/// Names the first key of the volume `id`. The same name always gives the same key, so a later volume with this id needs another.
pub(super) fn first_name(id: &str) -> Result<String, Status> {
    let mut random = [0; SUFFIX_BYTES];
    getrandom::fill(&mut random).map_err(|error| Code::Unavailable.because(error))?;
    let suffix = format!("-{}", hex(&random));
    Ok(format!("{}{suffix}", cut(id, KEY_NAME_BYTES_MAX - suffix.len())))
}

fn stem(name: &str) -> &str {
    name.rsplit_once('-').map_or(name, |(stem, _)| stem)
}

impl Record {
    /// Moves on to the next key, and returns the old name. The new name follows from it, so two controllers choose the same one.
    pub(super) fn replace_key(&mut self) -> String {
        let suffix = hex(&sha256(&[self.key.as_bytes()])[..SUFFIX_BYTES]);
        let next = format!("{}-{suffix}", stem(&self.key));
        self.fenced_key.insert(std::mem::replace(&mut self.key, next)).clone()
    }

    /// Returns whether the controller could have chosen `name` for this volume.
    pub(super) fn has_key_like(&self, name: &str) -> bool {
        name.len() == self.key.len() && stem(name) == stem(&self.key)
    }
}

impl Controller {
    /// Grants the volume to its key, and stores that key in its Secret.
    pub(super) async fn admit(&self, id: &str, record: &Record) -> Result<(), Status> {
        // The volume's snapshots belong to the directory above, so neither right reaches them.
        let right = if record.bypasses_trash {
            Right::Manage
        } else {
            Right::Write
        };
        let (names, path) = (vec![record.key.clone()], self.data(id)?);
        let grant = KeyChange::Grant { names, path, right };
        self.client.operator().change_keys(grant, true).await?;
        self.store_secret(id, record).await
    }

    pub(super) async fn store_secret(&self, id: &str, record: &Record) -> Result<(), Status> {
        let key = self.client.operator().issue_key(&record.key).await?;
        let entries = [(KEY_ENTRY.to_owned(), key.to_text())].into();
        self.kubernetes.put_secret(id, &entries).await
    }

    /// Ends the access and the file locks of the key `name`.
    pub(super) async fn shut_out(&self, id: &str, name: &str) -> Result<(), Status> {
        let (operator, names, path) = (self.client.operator(), vec![name.to_owned()], self.data(id)?);
        // A key without grants has no access. Revoking it would use up the cluster's limited list of revoked keys.
        operator.change_keys(KeyChange::Withdraw { names, path }, true).await?;
        for holder in operator.holders(None).await? {
            if holder.key.role == Role::Client && holder.key.name_and_root().0 == name {
                found(operator.evict_holder(holder.id, true).await)?;
            }
        }
        Ok(())
    }
}
