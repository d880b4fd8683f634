//! Lets the simulation use links. It has neither a browser nor a provider, so it begins where the routes call the console.

use std::sync::Arc;

use gabion_client::terminal::people::UserNames;
use gabion_client::{Config, FsPath};
use gabion_protocol::messages::master::ProviderAccount;
use parking_lot::Mutex;

use super::people::{People, Person};
use super::provider::Confirmed;
use crate::console::{Console, Method};
use crate::files::Files;
use crate::links::DAYS_MAX;
use crate::problem::Result;
use crate::records::Records;

/// What somebody does with a link. A person signs in first, as a member of the group with their own name.
#[derive(Debug, Clone, Copy)]
pub enum LinkCall<'a> {
    Share { person: &'a str, path: &'a FsPath },
    Withdraw { person: &'a str, token: &'a str },
    Follow { token: &'a str },
}

impl LinkCall<'_> {
    /// Makes the call on a new console, which has its records in `state`, and returns the link's token.
    ///
    /// # Errors
    /// The message that a browser would show.
    pub async fn run(self, config: Config, state: FsPath) -> Result<String, String> {
        let answer = Box::pin(self.answer(config, state)).await;
        answer.map_err(|problem| problem.message)
    }

    async fn answer(self, config: Config, state: FsPath) -> Result<String> {
        // Otherwise a run would depend on the users of the real machine.
        let people = Box::pin(People::connect(config.clone(), 1, UserNames::default())).await?;
        let console = Arc::new_cyclic(|this| Console {
            method: Method::Code(Mutex::new(None)),
            records: Records::new(people.console().clone(), state, &config.key),
            people,
            origin: None,
            is_https: false,
            contact: String::new(),
            has_expiring_token: tokio::sync::Notify::new(),
            this: this.clone(),
        });
        match self {
            Self::Share { person, path } => {
                let files = Box::pin(sign_in(&console, person)).await?;
                Box::pin(console.share(&files, path, DAYS_MAX)).await
            }
            Self::Withdraw { person, token } => {
                let files = Box::pin(sign_in(&console, person)).await?;
                Box::pin(console.withdraw(&files, token)).await?;
                Ok(token.to_owned())
            }
            Self::Follow { token } => Ok(Box::pin(console.follow(token)).await?.token),
        }
    }
}

async fn sign_in(console: &Console, name: &str) -> Result<Files> {
    let confirmed = Confirmed {
        person: Person {
            name: name.to_owned(),
            groups: vec![name.to_owned()],
            since: 0,
        },
        account: ProviderAccount {
            issuer: "https://id.example.net".to_owned(),
            subject: name.to_owned(),
        },
        renewal: None,
    };
    console.enter(confirmed).await?;
    Box::pin(console.creator(Some(name))).await
}
