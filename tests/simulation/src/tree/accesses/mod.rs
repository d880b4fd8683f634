//! Invariant: access that has ended never returns.
//!
//! The model is a list of what the operator has given, and whether they have ended it. It never reads a grant, a key or a policy. It only
//! tries the credentials, and knows that these attempts mean something because each has succeeded once.

mod credentials;
mod links;

use std::time::Duration;

use futures_util::future::join_all;
use gabion_client::{ErrorCode, FsPath, Identity, KeyChange, Right, Role};
use gabion_protocol::messages::master::S3KeyChange;
use gabion_web::LinkCall;
use serde_json::json;

use super::access::CACHE_TIME;
use super::model::image::Image;
use super::site::{BUCKET, BUCKETS, Site, WAIT, must};
use super::state::Tree;
use crate::faults::choose;
use crate::gateway::S3;
use crate::known::{self, Breach};
use crate::run;
use crate::workload::{is_accepted, next_number, one_in, path};
use credentials::{CONSOLE, Credential};
use links::SHARER;

/// The time in which the chunkservers store a revocation.
const REVOCATION_SPREAD: Duration = Duration::from_secs(4);

/// How access is given, and how it ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// A key's grant is withdrawn.
    Grant,
    /// A key is revoked.
    Key,
    /// The grant of a person's group is withdrawn.
    Group,
    /// A member of a group is revoked.
    Member,
    /// An S3 key with a service account and temporary credentials is removed.
    S3Key,
    /// The owner of such a key is revoked.
    Owner,
    /// An account from MinIO is removed here, and stays in every later import.
    ImportedKey,
    /// The owner of such an account is revoked.
    ImportedOwner,
    /// A bucket's policy is removed.
    Policy,
    /// A link is withdrawn.
    Link,
    /// The creator of a link is revoked.
    LinkCreator,
    /// The creator of a link loses their grant, and gets it again.
    LinkGrant,
    /// The file of a link is changed in place. That is for a bucket beside the tree, where [`notice`] follows the ordinary calls.
    LinkContent,
}

impl Kind {
    /// Chooses a kind. The gateway and the console repeat no request safely, so they are used only after the faults.
    pub(super) fn random(tree: &Tree) -> Self {
        match tree.is_calm && !one_in(3) {
            true if one_in(3) => choose(&[Self::Link, Self::LinkCreator, Self::LinkGrant, Self::LinkContent]),
            true => choose(&[
                Self::S3Key,
                Self::Owner,
                Self::ImportedKey,
                Self::ImportedOwner,
                Self::Policy,
                Self::Policy,
            ]),
            false => choose(&[Self::Grant, Self::Key, Self::Group, Self::Member]),
        }
    }

    fn is_revoked(self) -> bool {
        matches!(self, Self::Key | Self::Member | Self::Owner | Self::ImportedOwner)
    }

    pub(super) fn is_link(self) -> bool {
        matches!(
            self,
            Self::Link | Self::LinkCreator | Self::LinkGrant | Self::LinkContent
        )
    }

    pub(super) fn is_imported(self) -> bool {
        matches!(self, Self::ImportedKey | Self::ImportedOwner)
    }
}

/// What one person was given in one bucket.
#[derive(Debug, Clone)]
pub(super) struct Access {
    pub(super) kind: Kind,
    name: String,
    bucket: String,
    /// The file of a link, within the bucket.
    file: String,
    /// The checksum of the content that a link in the tree has shared.
    checksum: Option<u32>,
    /// The link, or the temporary credentials. Only the first site has a console or a gateway to try them.
    issued: Option<Credential>,
    pub(super) has_ended: bool,
}

impl Access {
    fn directory(&self) -> FsPath {
        path(&format!("{BUCKETS}/{}", self.bucket))
    }

    fn shared_file(&self) -> FsPath {
        path(&format!("{}{}", self.directory(), self.file))
    }

    fn service_account(&self) -> String {
        format!("{}-app", self.name)
    }

    /// Returns the name under which the grant is made.
    fn grantee(&self) -> Vec<String> {
        match self.kind {
            Kind::Group | Kind::Member => vec![format!("{CONSOLE}/group:{}", self.name)],
            kind if kind.is_link() => vec![format!("{SHARER}/group:{}", self.name)],
            _ => vec![self.name.clone()],
        }
    }

    fn credentials(&self, second: Option<&Site>) -> Vec<Credential> {
        let name = self.name.clone();
        let mut all = match self.kind {
            Kind::Link | Kind::LinkCreator | Kind::LinkGrant | Kind::LinkContent => Vec::new(),
            Kind::Grant | Kind::Key => vec![Credential::Key(name)],
            Kind::Group | Kind::Member => vec![Credential::Person(name)],
            Kind::Policy => vec![Credential::S3(name)],
            Kind::S3Key | Kind::Owner | Kind::ImportedKey | Kind::ImportedOwner => {
                vec![Credential::S3(name), Credential::S3(self.service_account())]
            }
        };
        all.extend(self.issued.clone().filter(|_| second.is_none()));
        all
    }

    /// Returns whether a takeover of the tree must bring the access. No gateway at the second site could show that for a policy.
    fn is_taken_over(&self) -> bool {
        self.bucket == BUCKET && !self.kind.is_imported() && !self.kind.is_link() && self.kind != Kind::Policy
    }

    async fn await_working(&self, tree: &Tree, second: Option<&Site>) {
        for credential in self.credentials(second) {
            let what = format!("{credential:?} works for {self:?}");
            run::until(&what, WAIT, async || credential.works(self, tree, second).await).await;
        }
    }
}

async fn change_keys(site: &Site, change: KeyChange) {
    must(async || site.admin.operator().change_keys(change.clone(), true).await).await;
}

/// Gives the person of `access` the right to share any file. The grant is above the buckets, so that none of their moves suspends it.
async fn let_share(site: &Site, access: &Access) {
    let (names, path, right) = (access.grantee(), path(BUCKETS), Right::Write);
    change_keys(site, KeyChange::Grant { names, path, right }).await;
}

async fn share(site: &Site, access: &Access) -> Credential {
    must(async || site.admin.create_dir_all(&links::state()).await).await;
    for (path, right) in [(links::state(), Right::Manage), (path(BUCKETS), Right::Write)] {
        let names = vec![SHARER.to_owned()];
        change_keys(site, KeyChange::Grant { names, path, right }).await;
    }
    let_share(site, access).await;
    let (person, path) = (access.name.as_str(), &access.shared_file());
    let token = links::insist(LinkCall::Share { person, path }).await;
    tracing::info!("tree: a link was shared");
    Credential::Link(token)
}

async fn assume_role(s3: &S3) -> Credential {
    let mut temporary = None;
    run::until("the gateway issues temporary credentials", WAIT, async || {
        let answer = s3.assume_role().await;
        temporary = answer
            .inspect_err(|error| tracing::info!(?error, "AssumeRole has failed"))
            .ok();
        temporary.is_some()
    })
    .await;
    Credential::Temporary(temporary.expect("the request has succeeded"))
}

fn checksum(image: &Image, file: &str) -> Option<u32> {
    image.content(file).map(|content| crc32fast::hash(content))
}

/// Ends the links whose content is no longer at its path in the `image` of the first site.
pub(super) fn notice(accesses: &mut [Access], image: &Image) {
    for access in accesses {
        if !access.has_ended && access.checksum.is_some() && access.checksum != checksum(image, &access.file) {
            tracing::info!(?access, "tree: a call has ended a link");
            access.has_ended = true;
        }
    }
}

/// Puts the policy of a bucket, or removes it.
async fn set_policy(tree: &Tree, bucket: &str, method: &str, policy: &str) {
    let s3 = tree.doors.gateway.client();
    run::until("the gateway changes a policy", WAIT, async || {
        let result = s3
            .request(method, bucket, &[("policy", "")], &[], policy.as_bytes())
            .await;
        result
            .inspect_err(|error| assert!(error.is_outage(), "{error:?}"))
            .is_ok()
    })
    .await;
}

async fn put_policy(tree: &Tree, Access { name, bucket, .. }: &Access) {
    let statement = json!({
        "Effect": "Allow", "Principal": { "AWS": format!("arn:aws:iam:::user/{name}") },
        "Action": "s3:ListBucket", "Resource": format!("arn:aws:s3:::{bucket}"),
    });
    let policy = json!({ "Version": "2012-10-17", "Statement": [statement] });
    set_policy(tree, bucket, "PUT", &policy.to_string()).await;
}

/// Repeats the last change of the tree's policy. The manual asks for that after a failback, if the change was never mirrored.
pub(super) async fn confirm_policy(tree: &Tree) {
    let is_policy = |access: &&Access| access.kind == Kind::Policy && access.bucket == BUCKET;
    match tree.accesses.iter().rfind(is_policy) {
        Some(access) if access.has_ended => set_policy(tree, BUCKET, "DELETE", "").await,
        Some(access) => put_policy(tree, access).await,
        None => {}
    }
}

/// Gives a new person access to `bucket`, checks that it works, and returns its index. For a link, everybody must be able to read and
/// write the `file`.
pub(super) async fn give(tree: &mut Tree, kind: Kind, bucket: &str, file: &str) -> usize {
    let access = Access {
        kind,
        name: format!("leaver{}", next_number()),
        bucket: bucket.to_owned(),
        file: file.to_owned(),
        checksum: checksum(&tree.image, file).filter(|_| kind.is_link() && bucket == BUCKET),
        issued: None,
        has_ended: false,
    };
    tracing::info!(?access, "giving access");
    tree.accesses.push(access.clone());
    let (gateway, name) = (&tree.doors.gateway, access.name.as_str());
    let grant = |names, path| KeyChange::Grant {
        names,
        path,
        right: Right::Read,
    };
    let mut issued = None;
    match kind {
        Kind::Link | Kind::LinkCreator | Kind::LinkGrant | Kind::LinkContent => {
            issued = Some(Box::pin(share(&tree.site, &access)).await);
        }
        Kind::Grant | Kind::Key => change_keys(&tree.site, grant(access.grantee(), access.directory())).await,
        Kind::Group | Kind::Member => {
            change_keys(&tree.site, grant(vec![CONSOLE.to_owned()], path(BUCKETS))).await;
            change_keys(&tree.site, grant(access.grantee(), access.directory())).await;
        }
        Kind::S3Key | Kind::Owner => {
            let app = access.service_account();
            assert!(gateway.manage_keys(&["add", name, "--bucket", bucket]).await);
            assert!(gateway.manage_keys(&["add", &app, "--parent", name]).await);
        }
        Kind::ImportedKey | Kind::ImportedOwner => import(tree).await,
        Kind::Policy => {
            assert!(gateway.manage_keys(&["add", name, "--policy-only"]).await);
            put_policy(tree, &access).await;
        }
    }
    if matches!(kind, Kind::S3Key | Kind::Owner) || kind.is_imported() {
        issued = Some(assume_role(&gateway.client_of(name)).await);
    }
    let index = tree.accesses.len() - 1;
    tree.accesses[index].issued = issued;
    tree.accesses[index].await_working(tree, None).await;
    index
}

/// Imports all accounts that MinIO has ever had. It is not told who has left.
pub(super) async fn import(tree: &Tree) {
    let imported = tree.accesses.iter().filter(|access| access.kind.is_imported());
    let accounts = Vec::from_iter(imported.map(|access| (access.name.clone(), access.service_account())));
    tree.doors.gateway.import_accounts(&accounts).await;
}

/// Ends the access with this `index` at the first site, or at the `second` one.
pub(super) async fn end(tree: &mut Tree, index: usize, second: Option<&Site>) {
    tree.accesses[index].has_ended = true;
    let (access, site) = (&tree.accesses[index], second.unwrap_or(&tree.site));
    tracing::info!(?access, is_away = second.is_some(), "tree: an access has ended");
    let revoke = |id| KeyChange::Revoke(Identity { role: Role::Client, id });
    let leave = KeyChange::RevokePerson(access.name.clone());
    match access.kind {
        // The manual's command for a person who leaves does not say which keys they have.
        kind if kind.is_revoked() && second.is_none() && one_in(2) => change_keys(site, leave).await,
        Kind::LinkCreator => change_keys(site, leave).await,
        Kind::Link => {
            let Some(Credential::Link(token)) = &access.issued else {
                unreachable!("a link has a token");
            };
            let person = access.name.as_str();
            links::insist(LinkCall::Withdraw { person, token }).await;
        }
        Kind::LinkGrant => {
            let (names, path) = (access.grantee(), path(BUCKETS));
            change_keys(site, KeyChange::Withdraw { names, path }).await;
            let_share(site, access).await;
        }
        Kind::LinkContent => {
            must(async || site.admin.open_file(&access.shared_file()).await?.truncate(1).await).await;
        }
        Kind::Grant | Kind::Group => {
            let (names, path) = (access.grantee(), access.directory());
            change_keys(site, KeyChange::Withdraw { names, path }).await;
        }
        Kind::Key | Kind::Owner | Kind::ImportedOwner => change_keys(site, revoke(access.name.clone())).await,
        Kind::Member => change_keys(site, revoke(format!("{CONSOLE}/{}", access.name))).await,
        Kind::S3Key | Kind::ImportedKey => {
            let (root, change) = (path(BUCKETS), S3KeyChange::Remove(access.name.clone()));
            must(async || {
                is_accepted(
                    site.admin.change_s3_keys(&root, change.clone()).await,
                    ErrorCode::PreconditionFailed,
                )
            })
            .await;
        }
        Kind::Policy => set_policy(tree, &access.bucket, "DELETE", "").await,
    }
}

/// Returns the indexes of the accesses that have not ended.
pub(super) fn current(tree: &Tree) -> Vec<usize> {
    Vec::from_iter((0..tree.accesses.len()).filter(|index| !tree.accesses[*index].has_ended))
}

/// Checks after an `occasion` that those of `accesses` that have ended do not work at the first site, or at the `second` one.
pub(super) async fn verify(tree: &Tree, accesses: &[Access], occasion: &'static str, second: Option<&Site>) {
    let ended = accesses
        .iter()
        .filter(|access| access.has_ended && (second.is_none() || access.is_taken_over()));
    let attempts = ended.flat_map(|access| {
        access
            .credentials(second)
            .into_iter()
            .map(move |credential| async move {
                tokio::time::sleep(CACHE_TIME).await;
                if credential.works(access, tree, second).await {
                    let details = format!("{credential:?} works again, for {access:?}");
                    known::report(Breach::WiderAccess, &tree.facts([occasion]), details);
                }
            })
    });
    join_all(attempts).await;
}

/// Ends some accesses while both sites are writable. A `second` site that has taken them over must have exactly the current ones.
pub(super) async fn during_split(tree: &mut Tree, second: Option<&Site>) {
    if second.is_some() {
        verify(tree, &tree.accesses, "promote the target", second).await;
    }
    for index in current(tree) {
        let away = second.filter(|_| tree.accesses[index].is_taken_over());
        if away.is_some() {
            tree.accesses[index].await_working(tree, away).await;
        }
        if !one_in(3) {
            end(tree, index, away.filter(|_| !one_in(3))).await;
        }
    }
}

/// Revokes people and ends links after a backup of the masters. The manual promises that for no other way to end access.
pub(super) async fn revoke_after_backup(tree: &mut Tree) {
    let mut revocable = current(tree);
    revocable.retain(|index| {
        let kind = tree.accesses[*index].kind;
        kind.is_revoked() || kind.is_link()
    });
    for index in &revocable {
        end(tree, *index, None).await;
    }
    if !revocable.is_empty() {
        tokio::time::sleep(REVOCATION_SPREAD).await;
    }
}
