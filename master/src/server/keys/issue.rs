//! Issues client keys to operators, so that a program which hands out directories does not need the root key.

use gabion_protocol::Feature;
use gabion_protocol::error::{ErrorCode, WireError};
use gabion_protocol::keys::{Identity, Role, is_key_name, root_retired};
use gabion_protocol::messages::master::{IssuedKey, Response};
use gabion_protocol::net::Peer;

use crate::server::operators::events::note_event;
use crate::server::shared::{Master, read_many};
use gabion_state::Command;
use gabion_state::access::keys::{self, Standing};
use gabion_state::events::HealthChange;

impl Master {
    /// Returns the key of the client `name`, after an event has recorded who asked for it.
    pub(super) async fn issue_key(&self, sender: &Peer, name: String) -> Result<Response, WireError> {
        self.require_level(Feature::KeyIssue.level(), "cannot issue keys")
            .await?;
        let refusal = |message: &str| WireError::new(ErrorCode::InvalidArgument, message);
        if !sender.is_encrypted {
            let help = "turn TLS on with `gabion admin tls prefer --apply`";
            return Err(refusal("keys are issued only over TLS").help(help));
        }
        if !is_key_name(&name) {
            return Err(refusal("this is not a valid name for a key"));
        }
        let holder = Identity {
            role: Role::Client,
            id: name,
        };
        let asked = holder.clone();
        let standing = read_many(self.view().await?, move |view| Ok(keys::standing(view, &asked)?)).await?;
        if !matches!(standing, Standing::Confined(rights) if !rights.grants.is_empty()) {
            let help = "grant the key a directory first; a revoked name cannot be used again";
            return Err(refusal("only a key that is confined to directories can be issued").help(help));
        }
        // The key comes from the operator's own root key. Otherwise a stolen root key could obtain keys that outlive it.
        let operator = &sender.introduction.identity;
        let files = self.keys.ring.files();
        let mut roots = files.previous.iter().chain([&files.current]);
        let root = roots.find(|root| root.number == operator.name_and_root().1);
        let key = root.ok_or_else(|| root_retired(operator))?.issue(&holder);

        let event = note_event("KEYS_CHANGED", &format!("issued the key for {holder}"), Some(operator));
        let change = HealthChange::Nothing;
        self.propose(&Command::RecordEvent { event, change }).await?;
        Ok(Response::IssuedKey(IssuedKey(key.to_text())))
    }
}
