//! Links by which outsiders download one file.
//!
//! The masters store the links, and end each one when its content changes or its creator loses access. A link also acts as its creator.
//! That covers what only a console knows: the verdict of the provider, and the groups that modes and ACLs name.

mod migrate;

use gabion_client::{FsPath, Identity};
use gabion_protocol::keys::{Delegate, split_delegate};
use gabion_protocol::messages::master::{PublicLink, PublicLinkChange, PublicLinkQuery};
use hyper::StatusCode;

use crate::console::Console;
use crate::files::{Files, Found};
use crate::problem::{Problem, Result, if_present};
use crate::records::random_token;
use crate::sign_in::people::Person;

/// The longest life of a link.
pub(crate) const DAYS_MAX: i64 = 7;
/// The purpose for which tokens are sealed.
const TOKEN: &str = "link";

/// A link that works.
pub(crate) struct Link {
    pub(crate) token: String,
    pub(crate) until_ms: i64,
    /// Its creator's view of the files.
    pub(crate) files: Files,
    /// The file, with the content that was shared.
    pub(crate) found: Found,
}

impl Console {
    /// Creates a link to the file at `path`, and returns its token.
    pub(crate) async fn share(&self, files: &Files, path: &FsPath, days: i64) -> Result<String> {
        if !(1..=DAYS_MAX).contains(&days) {
            return Err(Problem::invalid(format!("A link can last from 1 to {DAYS_MAX} days.")));
        }
        let link = Link {
            token: random_token(),
            until_ms: self
                .records
                .end_after(days * 86_400_000)
                .ok_or_else(Problem::clocks_differ)?,
            files: files.clone(),
            found: files.find_shareable(path).await?,
        };
        self.store(&link).await?;
        Ok(link.token)
    }

    async fn store(&self, link: &Link) -> Result<()> {
        let stored = PublicLink {
            id: self.records.number_for(&link.token),
            path: link.found.path.clone(),
            content: link.found.entry()?.version(),
            until_ms: link.until_ms,
            sealed_token: self.records.seal(TOKEN, link.until_ms, &link.token),
        };
        link.files.create_link(stored).await
    }

    /// Returns the links of a person. Those that end last come first.
    pub(crate) async fn links(&self, files: &Files) -> Result<Vec<Link>> {
        let mut all = Box::pin(self.migrate_links_of(files)).await?;
        all.extend(self.stored_links(files).await?);
        all.sort_by_key(|link| std::cmp::Reverse(link.until_ms));
        Ok(all)
    }

    async fn stored_links(&self, files: &Files) -> Result<Vec<Link>> {
        let (owner, mut all) = (files.holder().await?, Vec::new());
        let query = PublicLinkQuery::Of { owner, after: None };
        for (owner, stored) in self.people.console().public_links(query).await? {
            all.extend(Box::pin(self.check(files, owner, &stored)).await?);
        }
        Ok(all)
    }

    /// Ends the links that `person` could not create with their new groups.
    pub(crate) async fn review_links(&self, person: &Person) -> Result<()> {
        if let Some(files) = if_present(self.people.files_of(person).await)? {
            self.stored_links(&files).await?;
        }
        Ok(())
    }

    /// Returns a link if it works. If its `owner`, who has these `files`, could not create it again, it ends permanently.
    async fn check(&self, files: &Files, owner: Identity, stored: &PublicLink) -> Result<Option<Link>> {
        let Some(token) = self.records.open(TOKEN, stored.sealed_token.as_bytes()) else {
            return Ok(None);
        };
        match if_present(files.find_shareable(&stored.path).await)? {
            Some(found) if found.entry()?.version() == stored.content => Ok(Some(Link {
                token,
                until_ms: stored.until_ms,
                files: files.clone(),
                found,
            })),
            _ => {
                let id = Some(stored.id);
                self.people
                    .console()
                    .change_public_links(PublicLinkChange::End { owner, id })
                    .await?;
                Ok(None)
            }
        }
    }

    pub(crate) async fn withdraw(&self, files: &Files, token: &str) -> Result<()> {
        Box::pin(self.withdraw_old_link(files, token)).await?;
        files.end_link(self.records.number_for(token)).await
    }

    /// Returns the link with `token`.
    pub(crate) async fn follow(&self, token: &str) -> Result<Link> {
        let followed = async {
            if let Some(link) = Box::pin(self.migrate_link(token)).await? {
                return Ok(Some(link));
            }
            let query = PublicLinkQuery::Id(self.records.number_for(token));
            let Some((owner, stored)) = self.people.console().public_links(query).await?.pop() else {
                return Ok(None);
            };
            let name = match split_delegate(&owner.id) {
                Some((_, Delegate::Person(name))) => Some(name),
                _ => None,
            };
            let files = Box::pin(self.creator(name)).await?;
            Box::pin(self.check(&files, owner, &stored)).await
        };
        let followed: Result<Option<Link>> = followed.await;
        let link = if_present(followed)?.flatten();
        link.filter(|link| link.token == token).ok_or_else(gone)
    }

    /// Returns the files of the person who has created a link. One without a `name` has used the console's own key.
    pub(crate) async fn creator(&self, name: Option<&str>) -> Result<Files> {
        match name {
            Some(name) => {
                self.people
                    .files_of(&self.last_known(name).await?.ok_or_else(gone)?)
                    .await
            }
            None => Ok(self.people.key_holder()),
        }
    }
}

/// Returns the same answer whatever the reason is, because an outsider must learn nothing about the files.
pub(crate) fn gone() -> Problem {
    Problem::new(
        StatusCode::NOT_FOUND,
        "This link has expired or was withdrawn. Ask its sender for a new one.",
    )
}
