//! Describes all that a person has, and what ends with a revocation.

use std::collections::{BTreeMap, BTreeSet};

use gabion_protocol::keys::{Delegate, Identity, Role, split_delegate};
use gabion_protocol::messages::master::{Credential, CredentialKind, KeyInfo, KeyPlan, Person};
use gabion_protocol::text::count;

use gabion_state::access::{delegates, keys, owners, people};
use gabion_state::public_links;
use gabion_state::rows::{Rows, RowsError};

/// Returns all that the person `name` has. That includes the keys of that name from other sites.
pub(super) fn describe(rows: &dyn Rows, name: &str) -> Result<Person, RowsError> {
    let (mut holders, mut groups) = (people::holders(rows, name)?, BTreeSet::new());
    for holder in holders.clone() {
        holders.extend(keys::namesakes(rows, &holder)?);
    }
    for holder in &holders {
        if let Some((issuer, _)) = split_delegate(&holder.id) {
            let names = delegates::groups(rows, holder)?;
            groups.extend(names.iter().filter_map(|name| Delegate::Group(name).of(issuer)));
        }
    }
    let described = |all: BTreeSet<Identity>| -> Result<Vec<KeyInfo>, RowsError> {
        all.into_iter().map(|holder| keys::info(rows, holder)).collect()
    };
    Ok(Person {
        default: keys::policy(rows)?.unwrap_or_default().default,
        credentials: credentials_of(rows, &holders)?,
        keys: described(holders)?,
        groups: described(groups)?,
        more: false,
    })
}

/// Returns the credentials that end with one of `holders`. These include the credentials of the people whom such a key signs in.
fn credentials_of(rows: &dyn Rows, holders: &BTreeSet<Identity>) -> Result<Vec<Credential>, RowsError> {
    let is_console = |name: &str| holders.iter().any(|key| key.role == Role::Client && key.id == name);
    let ends = |owner: &Identity| {
        holders.contains(owner) || split_delegate(&owner.id).is_some_and(|(issuer, _)| is_console(issuer))
    };
    let mut found = people::credentials(rows)?;
    found.extend(
        public_links::working(rows)?
            .into_iter()
            .map(|(owner, link)| Credential {
                kind: CredentialKind::Link,
                name: None,
                owner,
                parent: None,
                path: Some(link.path),
                expires_ms: Some(link.until_ms),
            }),
    );
    found.retain(|credential| ends(&credential.owner));
    // Several owners of a joint S3 key may be among them.
    found.dedup_by(|one, other| {
        one.name.is_some() && one.path.is_some() && (&one.name, &one.path) == (&other.name, &other.path)
    });
    found.sort_by_key(|credential| credential.kind);
    Ok(found)
}

/// Adds to `plan` which credentials end with the keys `revoked`, and what stays. `listed` shortens a list of names.
pub(super) fn describe_revocation(
    rows: &dyn Rows,
    revoked: &BTreeSet<Identity>,
    listed: fn(&[String]) -> String,
    plan: &mut KeyPlan,
) -> Result<(), RowsError> {
    let Some(holder) = revoked.iter().find(|holder| holder.role != Role::Chunkserver) else {
        return Ok(());
    };
    let ended = credentials_of(rows, revoked)?;
    let mut kinds = BTreeMap::<CredentialKind, Vec<String>>::new();
    for credential in &ended {
        kinds.entry(credential.kind).or_default().push(label(credential));
    }
    for (kind, labels) in kinds {
        let number = count(labels.len() as u64, &kind.to_string());
        plan.changes.push(format!("this ends {number}: {}", listed(&labels)));
    }
    for other in people::holders(rows, &holder.id)?.difference(revoked) {
        if owners::is_valid(rows, other)? {
            let advice = "omit --role to revoke all that has this name";
            plan.warnings.push(format!("{other} stays valid; {advice}"));
        }
    }
    let mut unowned = owners::unowned_s3_keys(rows)?;
    unowned.retain(|name| ended.iter().all(|one| one.name.as_ref() != Some(name)));
    if !unowned.is_empty() {
        plan.warnings.push(format!(
            "these S3 keys come from an earlier release and have no owner, so they stay valid: {}",
            listed(&unowned)
        ));
    }
    Ok(())
}

/// Returns the words by which an operator recognises `credential`.
fn label(credential: &Credential) -> String {
    match (credential.kind, &credential.name, &credential.path) {
        (CredentialKind::SignIn, ..) | (_, None, None) => credential.owner.id.clone(),
        (_, Some(name), Some(root)) => format!("{name} of {root}"),
        (_, Some(name), None) => name.clone(),
        (_, None, Some(file)) => file.to_string(),
    }
}
