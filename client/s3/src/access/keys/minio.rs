//! Turns the archive of `mc admin cluster iam export` into access keys. This module only reads the archive.
//!
//! Each user becomes a key whose own policy combines those of the user and of the user's groups. Their statements
//! [keep their meaning](crate::access::policy::minio). An account is left out if any part of its policies cannot be enforced, because that
//! part may be a denial.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{Read, Seek};

use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use zip::ZipArchive;

use super::{AccessKey, OwnPolicy, check_name, is_valid_secret};
use crate::access::policy::minio::{import, statements};
use crate::documents::json_input;

/// The most bytes of one file in the archive.
const FILE_BYTES_MAX: u64 = 64 << 20;
/// The entry that dates the archive.
const USERS: &str = "iam-assets/users.json";

/// What MinIO has exported.
pub(crate) struct Archive {
    /// The time of the export, as `YYYY-MM-DD hh:mm:ss`. An archive without one has an empty text, so it counts as the oldest.
    pub(crate) exported: String,
    /// Whether another program has packed the files again. They can then be much older than [`Self::exported`].
    pub(crate) is_repacked: bool,
    /// The users, and then the service accounts.
    pub(crate) accounts: Vec<Account>,
}

/// A user or a service account.
pub(crate) struct Account {
    pub(crate) name: String,
    pub(crate) secret: String,
    /// The user whose service account this is. One of MinIO's root user has none, and stands by itself.
    pub(crate) parent: Option<String>,
    /// The key, or why there is none.
    pub(crate) key: Result<AccessKey, Omission>,
    /// What the operator should know about the key.
    pub(crate) notes: BTreeSet<String>,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Omission {
    Disabled,
    /// Has the reason.
    Unsupported(String),
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct User {
    secret_key: String,
    status: String,
}

#[derive(Deserialize)]
struct Group {
    status: String,
    members: Option<Vec<String>>,
}

#[derive(Deserialize)]
struct Mapping {
    /// The names of policies, separated by commas.
    policy: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ServiceAccount {
    parent: String,
    secret_key: String,
    status: String,
    session_policy: Option<Value>,
    expiration: Option<String>,
}

struct Export {
    root_user: Option<String>,
    policies: BTreeMap<String, Value>,
    users: BTreeMap<String, User>,
    groups: BTreeMap<String, Group>,
    user_mappings: BTreeMap<String, Mapping>,
    group_mappings: BTreeMap<String, Mapping>,
}

/// Reads `archive`, which does not say who MinIO's `root_user` is.
/// Fails with the reason if it is not such an export.
pub(crate) fn parse(archive: impl Read + Seek, root_user: Option<String>) -> Result<Archive, String> {
    let archive = &mut ZipArchive::new(archive).map_err(|error| error.to_string())?;
    let export = Export {
        root_user,
        policies: read(archive, "policies")?,
        users: read(archive, "users")?,
        groups: read(archive, "groups")?,
        user_mappings: read(archive, "user_mappings")?,
        group_mappings: read(archive, "group_mappings")?,
    };
    let services: BTreeMap<String, ServiceAccount> = read(archive, "svcaccts")?;
    let users = export.users.iter().map(|(name, user)| {
        Account::new(name, &user.secret_key, None, |notes| {
            export.user_policy(name, user, notes)
        })
    });
    let services = services
        .iter()
        .map(|(name, service)| export.service_account(name, service));
    let index = archive.index_for_name(USERS);
    let file = archive.by_name(USERS).map_err(|error| error.to_string())?;
    // MinIO streams the users as its second entry, and makes that private.
    let is_original = index == Some(1)
        && file.flags().is_using_data_descriptor()
        && file.unix_mode().is_some_and(|mode| mode & 0o777 == 0o600);
    Ok(Archive {
        exported: file.last_modified().map(|time| time.to_string()).unwrap_or_default(),
        is_repacked: !is_original,
        accounts: users.chain(services).collect(),
    })
}

fn read<T: DeserializeOwned>(
    archive: &mut ZipArchive<impl Read + Seek>,
    name: &str,
) -> Result<BTreeMap<String, T>, String> {
    let path = format!("iam-assets/{name}.json");
    let file = archive.by_name(&path).map_err(|error| format!("{path}: {error}"))?;
    let mut bytes = Vec::new();
    let read = file.take(FILE_BYTES_MAX).read_to_end(&mut bytes);
    read.map_err(|error| format!("{path}: {error}"))?;
    // The error of the parser could quote a secret.
    let parsed: Option<_> = serde_json::from_slice(&bytes).map_err(|_| format!("{path} has an unknown format"))?;
    Ok(parsed.unwrap_or_default())
}

fn is_enabled(status: &str) -> bool {
    matches!(status, "enabled" | "on")
}

fn tests_username(statement: &Value) -> bool {
    let operators = statement["Condition"]
        .as_object()
        .into_iter()
        .flat_map(|all| all.values());
    let mut keys = operators.filter_map(Value::as_object).flat_map(|tests| tests.keys());
    keys.any(|key| key.to_ascii_lowercase().starts_with("aws:user") && !key.eq_ignore_ascii_case("aws:UserAgent"))
}

impl Account {
    fn new(
        name: &str,
        secret: &str,
        parent: Option<String>,
        policy: impl FnOnce(&mut BTreeSet<String>) -> Result<Option<OwnPolicy>, Omission>,
    ) -> Self {
        let mut notes = BTreeSet::new();
        let key = policy(&mut notes).and_then(|policy| {
            check_name(name).map_err(unsupported)?;
            if !is_valid_secret(secret) {
                return Err(unsupported(
                    "its secret is too short or too long, or has a control character",
                ));
            }
            Ok(AccessKey {
                name: name.to_owned(),
                secret: secret.to_owned(),
                is_policy_only: true,
                policy,
                ..AccessKey::default()
            })
        });
        let (name, secret) = (name.to_owned(), secret.to_owned());
        Self {
            name,
            secret,
            parent,
            key,
            notes,
        }
    }
}

impl Export {
    /// Returns the policy of the user `name`, or `None` if nothing is allowed.
    fn user_policy(
        &self,
        name: &str,
        user: &User,
        notes: &mut BTreeSet<String>,
    ) -> Result<Option<OwnPolicy>, Omission> {
        if !is_enabled(&user.status) {
            return Err(Omission::Disabled);
        }
        let mut mappings = Vec::from_iter(self.user_mappings.get(name));
        let is_its_group = |(_, group): &(&String, &Group)| group.members.iter().flatten().any(|member| member == name);
        for (group_name, group) in self.groups.iter().filter(is_its_group) {
            if !is_enabled(&group.status) {
                notes.insert(format!("the disabled group {group_name} locks it out"));
                return Err(Omission::Disabled);
            }
            mappings.extend(self.group_mappings.get(group_name));
        }
        let names = BTreeSet::from_iter(
            mappings
                .iter()
                .flat_map(|mapping| mapping.policy.split(',').map(str::trim)),
        );
        let mut all = Vec::new();
        for policy in names.into_iter().filter(|name| !name.is_empty()) {
            match self.policies.get(policy) {
                Some(found) => all.extend_from_slice(statements(found)),
                None => drop(notes.insert(format!("its policy {policy} does not exist"))),
            }
        }
        translate(&all, notes)
            .map(|policy| own_policy(&policy.to_string()))
            .transpose()
    }

    fn service_account(&self, name: &str, service: &ServiceAccount) -> Account {
        let parent = self.users.contains_key(&service.parent).then(|| service.parent.clone());
        let mut account = Account::new(name, &service.secret_key, parent, |notes| {
            self.service_policy(service, notes)
        });
        if let (Ok(key), Some(text)) = (&mut account.key, &service.expiration) {
            match json_input::time(text) {
                // MinIO writes a time up to 1970 for a key that does not expire.
                Some(time) => key.expires_ms = Some(time.as_millisecond()).filter(|ms| *ms > 0),
                None => account.key = Err(unsupported(&format!("{text:?} is not a time"))),
            }
        }
        account
    }

    /// Returns the policy that limits a service account, or `None` if it has all of its parent's rights.
    fn service_policy(
        &self,
        service: &ServiceAccount,
        notes: &mut BTreeSet<String>,
    ) -> Result<Option<OwnPolicy>, Omission> {
        let (parent, user) = (&service.parent, self.users.get(&service.parent));
        match user {
            _ if !is_enabled(&service.status) => return Err(Omission::Disabled),
            Some(user) => drop(self.user_policy(parent, user, &mut BTreeSet::new())?),
            None if self.root_user.as_ref() == Some(parent) => {
                notes.insert(format!("it has the rights of MinIO's root user {parent}"));
            }
            None => {
                return Err(Omission::Unsupported(format!(
                    "its parent {parent} is not a user in the archive; if that is MinIO's root user, add --root-user"
                )));
            }
        }
        let is_set = |value: &Value| ![Value::Null, json!(""), json!([])].contains(value);
        let session = service.session_policy.as_ref();
        let session = session.filter(|policy| ["Version", "ID", "Statement"].iter().any(|name| is_set(&policy[name])));
        let everything = |effect| [json!({ "Effect": effect, "Action": "s3:*", "Resource": "*" })];
        let (allowing, denying) = (everything("Allow"), everything("Deny"));
        let limits = match session {
            Some(policy) => statements(policy),
            None if user.is_some() => return Ok(None),
            None => &allowing[..],
        };
        let policy = translate(limits, notes).or_else(|| translate(&denying, notes));
        let mut text = policy.unwrap_or_default().to_string();
        // The root user has no key here whose name the variables could stand for.
        if user.is_none() {
            if limits.iter().any(tests_username) {
                return Err(unsupported(
                    "its policy has a condition on the name of MinIO's root user",
                ));
            }
            for variable in ["${aws:username}", "${aws:userid}"] {
                if text.contains(variable) {
                    check_name(parent)
                        .map_err(|why| unsupported(&format!("its policy uses its parent's name, and {why}")))?;
                    text = text.replace(variable, parent);
                }
            }
        }
        own_policy(&text).map(Some)
    }
}

fn unsupported(why: &str) -> Omission {
    Omission::Unsupported(why.to_owned())
}

/// Returns the policy that consists of `statements`, or `None` if none of them concerns the gateway.
fn translate(statements: &[Value], notes: &mut BTreeSet<String>) -> Option<Value> {
    let policy = import(statements, &mut |note| notes.extend([note]));
    if policy.is_none() {
        notes.insert("no policy allows it anything".to_owned());
    }
    policy
}

fn own_policy(text: &str) -> Result<OwnPolicy, Omission> {
    OwnPolicy::new(text).map_err(|why| Omission::Unsupported(format!("its policy is refused: {why}")))
}
