//! Turns the archive of `mc admin cluster iam export` into access keys. This module only reads the archive.
//!
//! Each user and each service account becomes a key whose own policy combines those of the user and of the user's groups. An account is
//! left out if any part of its policies cannot be enforced, because that part may be a denial.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{Read, Seek};

use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use zip::ZipArchive;

use super::{AccessKey, OwnPolicy, check_name, is_valid_secret};
use crate::access::policy::Action;
use crate::documents::json_input;

/// The most bytes of one file in the archive.
const FILE_BYTES_MAX: u64 = 64 << 20;
/// MinIO takes the first action of each pair to include the second. It also takes the exact name `s3:GetObjectVersion` to
/// include `s3:GetObject`.
const INCLUDED: [(Action, Action); 4] = [
    (Action::GetObject, Action::GetObjectVersion),
    (Action::DeleteObject, Action::DeleteObjectVersion),
    (Action::ListBucket, Action::ListBucketVersions),
    // This is only so in a grant, which lets an upload set its tags.
    (Action::PutObject, Action::PutObjectTagging),
];

/// A user or a service account.
pub(crate) struct Account {
    pub(crate) name: String,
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

/// Returns the accounts in `archive`, which does not say who MinIO's `root_user` is. Fails with the reason if it is not such an export.
pub(crate) fn accounts(archive: impl Read + Seek, root_user: Option<String>) -> Result<Vec<Account>, String> {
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
    let account = |name: &String, key: &dyn Fn(&mut BTreeSet<String>) -> Result<AccessKey, Omission>| {
        let (name, mut notes) = (name.clone(), BTreeSet::new());
        let key = key(&mut notes);
        Account { name, key, notes }
    };
    let users = export.users.iter().map(|(name, user)| {
        account(name, &|notes| {
            key(
                name,
                &user.secret_key,
                export.statements(name, user, notes)?,
                name,
                notes,
            )
        })
    });
    let services = services
        .iter()
        .map(|(name, service)| account(name, &|notes| export.service_key(name, service, notes)));
    Ok(users.chain(services).collect())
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

/// Returns the values of an element that holds one value or a list of them.
fn values(element: Option<&Value>) -> Vec<Value> {
    match element {
        None | Some(Value::Null) => Vec::new(),
        Some(Value::Array(values)) => values.clone(),
        Some(value) => vec![value.clone()],
    }
}

fn tests_username(statement: &Value) -> bool {
    let operators = statement["Condition"]
        .as_object()
        .into_iter()
        .flat_map(|all| all.values());
    let mut keys = operators.filter_map(Value::as_object).flat_map(|tests| tests.keys());
    keys.any(|key| key.to_ascii_lowercase().starts_with("aws:user") && !key.eq_ignore_ascii_case("aws:UserAgent"))
}

impl Export {
    /// Returns the statements that apply to the user `name`.
    fn statements(&self, name: &str, user: &User, notes: &mut BTreeSet<String>) -> Result<Vec<Value>, Omission> {
        if !is_enabled(&user.status) {
            return Err(Omission::Disabled);
        }
        let mut mappings = Vec::from_iter(self.user_mappings.get(name));
        for (group_name, group) in &self.groups {
            match group.members.iter().flatten().any(|member| member == name) {
                true if is_enabled(&group.status) => mappings.extend(self.group_mappings.get(group_name)),
                true => drop(notes.insert(format!("it gets nothing from the disabled group {group_name}"))),
                false => {}
            }
        }
        let names = BTreeSet::from_iter(
            mappings
                .iter()
                .flat_map(|mapping| mapping.policy.split(',').map(str::trim)),
        );
        let mut statements = Vec::new();
        for policy in names.into_iter().filter(|name| !name.is_empty()) {
            match self.policies.get(policy) {
                Some(found) => statements.extend(values(found.get("Statement"))),
                None => drop(notes.insert(format!("its policy {policy} does not exist"))),
            }
        }
        Ok(statements)
    }

    fn service_key(
        &self,
        name: &str,
        service: &ServiceAccount,
        notes: &mut BTreeSet<String>,
    ) -> Result<AccessKey, Omission> {
        if !is_enabled(&service.status) {
            return Err(Omission::Disabled);
        }
        let parent = &service.parent;

        let statements = match self.users.get(parent) {
            Some(user) => self.statements(parent, user, notes)?,
            None if self.root_user.as_ref() == Some(parent) => {
                notes.insert(format!("it has the rights of MinIO's root user {parent}"));
                vec![json!({ "Effect": "Allow", "Action": "s3:*", "Resource": "*" })]
            }
            None => {
                let why = format!(
                    "its parent {parent} is not a user in the archive; if that is MinIO's root user, add --root-user"
                );
                return Err(Omission::Unsupported(why));
            }
        };
        // Without any of these elements, the account inherits all of its parent's rights.
        let is_set = |value: &Value| ![Value::Null, json!(""), json!([])].contains(value);
        let session = service.session_policy.as_ref();
        let session = session.filter(|policy| ["Version", "ID", "Statement"].iter().any(|name| is_set(&policy[name])));
        let limits = values(session.and_then(|policy| policy.get("Statement")));
        if statements.iter().chain(&limits).any(tests_username) {
            let why = "its policy has a condition on the user's name, which means its parent to MinIO";
            return Err(Omission::Unsupported(why.to_owned()));
        }
        let mut key = key(name, &service.secret_key, statements, parent, notes)?;
        if session.is_some() {
            key.boundary = translate(limits, parent, notes)?;
            key.policy.take_if(|_| key.boundary.is_none());
            key.boundary.take_if(|_| key.policy.is_none());
        }
        if let Some(text) = &service.expiration {
            let time =
                json_input::time(text).ok_or_else(|| Omission::Unsupported(format!("{text:?} is not a time")))?;
            // MinIO writes a time up to 1970 for a key that does not expire.
            key.expires_ms = Some(time.as_millisecond()).filter(|ms| *ms > 0);
        }
        Ok(key)
    }
}

fn key(
    name: &str,
    secret: &str,
    statements: Vec<Value>,
    user: &str,
    notes: &mut BTreeSet<String>,
) -> Result<AccessKey, Omission> {
    let unsupported = |why: &str| Omission::Unsupported(why.to_owned());
    check_name(name).map_err(unsupported)?;
    if !is_valid_secret(secret) {
        return Err(unsupported(
            "its secret is too short or too long, or has a control character",
        ));
    }
    let key = AccessKey::new(name, Some(secret.to_owned())).expect("only a new secret needs random numbers");
    Ok(AccessKey {
        is_policy_only: true,
        policy: translate(statements, user, notes)?,
        ..key
    })
}

/// Returns the policy that means what `statements` mean to MinIO for `user`, or `None` if they allow nothing here.
fn translate(statements: Vec<Value>, user: &str, notes: &mut BTreeSet<String>) -> Result<Option<OwnPolicy>, Omission> {
    let statements = Vec::from_iter(
        statements
            .into_iter()
            .filter_map(|statement| translate_statement(statement, notes)),
    );
    if statements.is_empty() {
        notes.insert("no policy allows it anything".to_owned());
        return Ok(None);
    }
    let mut text = json!({ "Version": "2012-10-17", "Statement": statements }).to_string();
    // For a service account, these variables name the parent.
    for variable in ["${aws:username}", "${aws:userid}"] {
        if text.contains(variable) {
            check_name(user)
                .map_err(|why| Omission::Unsupported(format!("its policy uses its parent's name, and {why}")))?;
            text = text.replace(variable, user);
        }
    }
    let policy = OwnPolicy::new(&text).map_err(|why| Omission::Unsupported(format!("its policy is refused: {why}")));
    policy.map(Some)
}

/// Returns `None` if the statement is only about operations that the gateway does not have.
fn translate_statement(mut statement: Value, notes: &mut BTreeSet<String>) -> Option<Value> {
    let Some(fields) = statement.as_object_mut() else {
        return Some(statement);
    };
    fields.retain(|_, value| !value.is_null() && *value != json!([]));
    let is_excluding = fields.contains_key("NotAction");
    let allows = fields.get("Effect").is_some_and(|effect| effect == "Allow");
    let element = if is_excluding { "NotAction" } else { "Action" };
    let mut actions = values(fields.remove(element).as_ref());
    let named = |name: &Value| Vec::from_iter(Action::matching(name.as_str().unwrap_or_default()));
    for unknown in actions.extract_if(.., |name| named(name).is_empty()) {
        let name = unknown.as_str().unwrap_or_default();
        let name = name
            .split_once(':')
            .filter(|(service, _)| *service != "s3")
            .map_or(name, |(service, _)| service);
        notes.insert(format!("the gateway has no operations for {name}"));
    }
    let all = Vec::from_iter(actions.iter().flat_map(named));
    if actions.contains(&Action::GetObjectVersion.name().into()) && !all.contains(&Action::GetObject) {
        actions.push(Action::GetObject.name().into());
    }
    for (first, second) in INCLUDED {
        if all.contains(&first) && !all.contains(&second) && ((allows && !is_excluding) || first != Action::PutObject) {
            actions.push(second.name().into());
        }
    }
    match (actions.is_empty(), is_excluding) {
        (true, false) => return None,
        (true, true) => fields.insert("Action".to_owned(), "s3:*".into()),
        (false, _) => fields.insert(element.to_owned(), actions.into()),
    };
    for element in ["Resource", "NotResource"] {
        if let Some(resources) = fields.get_mut(element) {
            // MinIO takes `BUCKET/*` to include the bucket itself.
            let mut all = values(Some(resources));
            let bucket = |resource: &Value| {
                let (bucket, key) = resource.as_str()?.split_once('/')?;
                // If the name has a star, it can match further keys by itself. That must not grant anything.
                let is_safe = allows != (element == "Resource")
                    || !(if key.is_empty() {
                        bucket
                    } else {
                        bucket.trim_end_matches('*')
                    })
                    .contains('*');
                (is_safe && key.chars().all(|character| character == '*')).then(|| Value::from(bucket))
            };
            let buckets = Vec::from_iter(all.iter().filter_map(bucket).filter(|bucket| !all.contains(bucket)));
            all.extend(buckets);
            *resources = all.into();
        }
    }
    Some(statement)
}
