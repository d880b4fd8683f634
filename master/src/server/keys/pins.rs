//! Answers consoles and operators about the accounts to which people's names are pinned.

use gabion_protocol::error::WireError;
use gabion_protocol::keys::{Delegate, Identity, split_delegate};
use gabion_protocol::limits::{KEYS_PER_CHANGE_MAX, PROVIDER_ACCOUNT_BYTES_MAX};
use gabion_protocol::messages::master::{KeyPlan, PinCall, PinRequest, ProviderAccount, Response};

use super::issue::{person_of, refusal};
use crate::server::operators::events::note_event;
use crate::server::shared::{Master, read_many};
use gabion_state::access::{delegates, keys};
use gabion_state::{Command, name_pins};

/// Says what a new pin does to the keys that the person behind the console user `name` has under their plain name.
fn describe_other_keys(name: &str, is_refused: bool) -> String {
    if is_refused {
        return format!("the provider refuses {name}, so all other S3 keys of that person end too");
    }
    let plain = name.split_once('/').map_or(name, |(_, user)| user);
    format!(
        "a client key {plain} keeps working, and so do the S3 keys that {plain} owns, which by default include the S3 key {plain}; \
         to end them, use `gabion admin key revoke`"
    )
}

impl Master {
    /// Records the news of the `console` about one of its people, and returns what is then known about them.
    pub(in crate::server) async fn pin_call(&self, console: &Identity, call: PinCall) -> Result<Response, WireError> {
        let person = person_of(console, &call.person)?;
        if let Some((account, verdict)) = call.news {
            let (holder, asked, reported) = (console.holder(), person.clone(), account.clone());
            let is_news = read_many(self.view().await?, move |view| {
                // A pin concerns the whole person, so it takes an operator's trust to create one.
                Ok(!name_pins::concerned(view, &asked, &reported, verdict)?.is_empty()
                    && (delegates::pin(view, &asked)?.is_some() || delegates::is_console(view, &holder)?))
            });
            if is_news.await? {
                let command = Command::RecordVerdict {
                    person: person.clone(),
                    account,
                    verdict,
                };
                self.propose(&command).await?;
            }
        }
        let state = read_many(self.view().await?, move |view| Ok(name_pins::state(view, &person)?));
        Ok(Response::Pin(Box::new(state.await?)))
    }

    /// Describes the `request` of an `operator`, and carries it out if they want that.
    pub(super) async fn move_pins(&self, operator: &Identity, request: PinRequest) -> Result<Response, WireError> {
        let most = if request.subject.is_some() {
            1
        } else {
            KEYS_PER_CHANGE_MAX
        };
        if request.names.len() > most {
            return Err(refusal(&format!(
                "an account has one name, and at most {KEYS_PER_CHANGE_MAX} names can move to another issuer at once"
            )));
        }
        let mut people = Vec::new();
        for name in &request.names {
            let person = match split_delegate(name) {
                Some((key, user @ Delegate::Person(_))) => user.of(key),
                _ => None,
            };
            let person = person.ok_or_else(|| refusal("only a console user can be pinned, and is written KEY/USER"))?;
            let asked = person.clone();
            let guests = read_many(self.view().await?, move |view| Ok(keys::guests_meant(view, &asked)?)).await?;
            people.extend(if guests.is_empty() { vec![person] } else { guests });
        }
        let (mut plan, mut commands) = (KeyPlan::default(), Vec::new());
        for person in people {
            let (name, asked) = (&person.id, person.clone());
            let (old, restriction) = read_many(self.view().await?, move |view| {
                Ok((delegates::pin(view, &asked)?, keys::restriction(view, &asked)?))
            })
            .await?;
            if restriction.is_revoked {
                return Err(refusal(&format!(
                    "{name} is revoked, and that name cannot be used again"
                )));
            }
            let old = old.map(|pin| pin.account);
            let subject = request
                .subject
                .as_ref()
                .or_else(|| old.as_ref().map(|old| &old.subject));
            let subject = subject.ok_or_else(|| refusal(&format!("{name} is not pinned yet")).help("add --subject"))?;
            let issuer = &request.issuer;
            if subject.is_empty() || issuer.is_empty() || issuer.len() + subject.len() > PROVIDER_ACCOUNT_BYTES_MAX {
                return Err(refusal("the issuer or the subject is empty or too long"));
            }
            let account = ProviderAccount {
                issuer: issuer.clone(),
                subject: subject.clone(),
            };
            if old.as_ref() == Some(&account) {
                continue;
            }
            plan.changes.push(format!(
                "the account {subject} at {issuer} gets the name {name}, with its grants and its files"
            ));
            let (asked, new) = (person.clone(), account.clone());
            let replaced = read_many(self.view().await?, move |view| {
                Ok(name_pins::replaced(view, &asked, &new)?)
            });
            let replaced = replaced.await?;
            if old.is_none() {
                plan.warnings
                    .push(format!("the sessions, links and S3 keys that {name} owns end"));
            }
            for (user, pin) in &replaced {
                plan.warnings.push(format!(
                    "the sessions, links and S3 keys that {} owns end, and the account {} at {} loses that name",
                    user.id, pin.account.subject, pin.account.issuer
                ));
            }
            let is_refused = replaced.iter().any(|(_, pin)| pin.is_refused);
            plan.warnings.push(describe_other_keys(name, is_refused));
            commands.push(Command::PinName {
                by: operator.holder(),
                event: note_event("KEYS_CHANGED", &format!("pinned {name} to an account"), Some(operator)),
                person,
                account,
            });
        }
        if request.apply {
            for command in &commands {
                self.propose(command).await?;
            }
        }
        Ok(Response::KeyPlan(plan))
    }
}
