//! Gives the chunkservers a signed list of the revoked keys, and revokes the keys on such a list again if a restore has undone that.
//!
//! Revocations are permanent, so any list that a master has ever signed is still true, and lists need no order.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use gabion_protocol::error::WireError;
use gabion_protocol::keys::{Identity, Key, Role};
use gabion_protocol::messages::master::{KeyChange, RecoveryAnswer, Response, RevocationList, RevocationReport};

use crate::server::operators::events::note_event;
use crate::server::shared::Master;
use gabion_state::{Command, restored};

impl Master {
    /// Returns the keys that sign lists, one for each root key that is accepted, the newest last.
    fn signing_keys(&self) -> Vec<Key> {
        let signer = Identity {
            role: Role::Master,
            id: "revocations".to_owned(),
        };
        let credentials = self.keys.ring.credentials(&signer);
        credentials.into_iter().map(|(_, key)| key).collect()
    }

    /// Returns the signed list of `revoked`. If they are too many, client keys are left out, because a restore suspends those.
    pub(super) fn sign_revocations(&self, revoked: &BTreeSet<Identity>) -> RevocationList {
        let mut keys: Vec<_> = revoked.iter().cloned().collect();
        keys.sort_by_key(|key| key.role == Role::Client);
        keys.truncate(RevocationList::KEYS_MAX);
        keys.sort();
        let key = self.signing_keys().pop();
        key.map(|key| RevocationList::signed(keys, &key)).unwrap_or_default()
    }

    /// Answers a chunkserver's report about the list that it stores.
    ///
    /// # Errors
    /// A redirect to the leader.
    pub(in crate::server) async fn revocation_report(&self, report: RevocationReport) -> Result<Response, WireError> {
        self.leading()?;
        let memory = &self.memory.keys;
        let own = memory.revoked.borrow().list.mac;
        match report {
            RevocationReport::Check(mac) if mac == own => {
                memory.is_list_compared.store(true, Ordering::Release);
                return Ok(Response::Done);
            }
            RevocationReport::Check(_) => {}
            RevocationReport::Remind(list) if self.signing_keys().iter().any(|key| list.is_signed_with(key)) => {
                self.revoke_again(list).await?;
                memory.is_list_compared.store(true, Ordering::Release);
            }
            RevocationReport::Remind(_) => {
                if !memory.has_unverified_list.swap(true, Ordering::Relaxed) {
                    let text =
                        "ignored a chunkserver's list of revoked keys, because it is signed with an unknown root key";
                    self.log_note("KEYS_CHANGED", text, None).await;
                }
                memory.is_list_compared.store(true, Ordering::Release);
                // The restore may be repeated with the right root key, so the chunkserver must keep its list.
                if self.read_stale(|view| restored::is_open(view)).await? {
                    return Ok(Response::Done);
                }
            }
        }
        let list = self.memory.keys.revoked.borrow().list.clone();
        Ok(Response::Recovery(RecoveryAnswer::Revocations(list)))
    }

    /// Revokes the keys of `list` that are not revoked.
    async fn revoke_again(&self, list: RevocationList) -> Result<(), WireError> {
        let mut forgotten = list.keys;
        forgotten.retain(|key| self.check_not_revoked(key).is_ok());
        // Operator keys can do the most harm meanwhile.
        forgotten.sort_by_key(|key| key.role != Role::Operator);
        for key in forgotten {
            let text = format!("revoked the key for {key} again, because a chunkserver had stored its revocation");
            let command = Command::ChangeKeys {
                by: self.identity(),
                change: KeyChange::Revoke(key),
                event: note_event("KEYS_CHANGED", &text, None),
            };
            self.propose(&command).await?;
        }
        self.refresh_revoked().await
    }
}
