//! `gabion admin key show`: all that a person has.

use gabion_client::terminal::{Columns, Failure, Format, Table, or_dash, text, time};
use gabion_client::{Credential, ErrorCode};
use gabion_protocol::messages::master::CredentialKind;
use serde::Serialize;

use super::key::{key_json, shown_access, table};
use crate::context::Context;
use crate::print::{object, print_record};

pub(super) async fn show(context: &Context, name: &str, format: Format) -> Result<(), Failure> {
    let person = context.operator.person(name).await?;
    if person.keys.is_empty() {
        let message = format!("no key, console user or S3 key belongs to {name}");
        let help = "`gabion admin key list` shows the keys that have been used or granted a directory";
        return Err(Failure::code(ErrorCode::NotFound, message, help));
    }
    let mut suspended = context.operator.suspended_grants().await?;
    let holders = Vec::from_iter(person.keys.iter().chain(&person.groups).map(|key| &key.identity));
    suspended.retain(|key| holders.contains(&&key.identity));
    let suspended_json = suspended
        .iter()
        .map(|key| object().with("name", &key.identity.id).with("grants", &key.grants));
    let group_json = person.groups.iter().map(|group| {
        object()
            .with("name", &group.identity.id)
            .with("revoked", group.is_revoked)
            .with("grants", &group.grants)
    });
    let record = object()
        .with("name", name)
        .list("keys", person.keys.iter().map(|key| key_json(key, person.default)))
        .list("groups", group_json)
        .list("suspended", suspended_json)
        .list("credentials", person.credentials.iter().map(credential_json));
    print_record(format, &record, &|output| {
        output.table(&table(&person.keys, person.default, &suspended))?;
        let groups = Columns::of(&person.groups)
            .names("group", |group| &group.identity.id)
            .words("access", |group| shown_access(group, person.default, &suspended));
        for table in [groups.table(), credential_table(&person.credentials)] {
            if !table.is_empty() {
                output.line("")?;
                output.table(&table)?;
            }
        }
        Ok(())
    })?;
    if format == Format::Table && person.credentials.iter().any(|one| one.kind == CredentialKind::S3Key) {
        context.say(
            "temporary credentials and presigned URLs are not stored, so they are not listed; they end with their S3 key",
        );
    }
    Ok(())
}

fn credential_json(credential: &Credential) -> impl Serialize {
    object()
        .with("kind", credential.kind)
        .with("name", &credential.name)
        .with("owner", &credential.owner.id)
        .with("parent", &credential.parent)
        .with("path", &credential.path)
        .with("expires", credential.expires_ms.map(text::rfc3339))
}

fn credential_table(credentials: &[Credential]) -> Table {
    Columns::of(credentials)
        .words("credential", |one| one.kind)
        .names("name", |one| one.name.as_deref().unwrap_or("-"))
        .names("owner", |one| &one.owner.id)
        .names("parent", |one| one.parent.as_deref().unwrap_or("-"))
        .words("expires", |one| or_dash(one.expires_ms.map(time::local)))
        .names("path", |one| one.path.as_ref().map_or("-", |path| path.as_str()))
        .table()
}
