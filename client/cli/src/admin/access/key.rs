//! `gabion admin key`: lists, confines and revokes keys.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use gabion_client::Error;
use gabion_client::terminal::{Columns, Failure, Format, Table, or_dash, print, text, time};
use gabion_protocol::FsPath;
use gabion_protocol::access::{DirectoryGrant, Right, history_of, history_path};
use gabion_protocol::keys::{Identity, Role};
use gabion_protocol::messages::master::{DefaultAccess, KeyChange, KeyInfo, KeyPlan, KeyUse};
use serde::Serialize;

use crate::args::admin::access::{Applying, Key};
use crate::context::Context;
use crate::print::print_json;

#[derive(Serialize)]
struct ListRecord<'a> {
    /// The access of client keys that have never been granted a directory.
    default: DefaultAccess,
    keys: &'a [KeyRecord],
}

#[derive(Serialize)]
struct KeyRecord {
    name: String,
    role: Role,
    access: Access,
    /// `null` if the key has never been granted a directory.
    grants: Option<Vec<DirectoryGrant>>,
    /// The last use for each kind of connection, the newest first.
    uses: Vec<UseRecord>,
}

/// What a key may do at this moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
enum Access {
    Full,
    /// What its grants allow.
    Granted,
    None,
    /// What a server of its role needs.
    Server,
    Revoked,
}

#[derive(Serialize)]
struct UseRecord {
    time: String,
    #[serde(skip)]
    time_ms: i64,
    address: String,
    level: u32,
    tls: bool,
    root: u32,
}

#[derive(Serialize)]
struct PlanRecord {
    changes: Vec<String>,
    warnings: Vec<String>,
    /// Whether this run made the changes.
    changed: bool,
}

impl KeyRecord {
    fn new(key: KeyInfo, default: DefaultAccess) -> Self {
        let access = match (key.identity.role, &key.grants, default) {
            _ if key.is_revoked => Access::Revoked,
            (Role::Master | Role::Chunkserver, ..) => Access::Server,
            (Role::Operator, ..) | (Role::Client, None, DefaultAccess::Full) => Access::Full,
            (Role::Client, Some(grants), _) if !grants.is_empty() => Access::Granted,
            (Role::Client, ..) => Access::None,
        };
        Self {
            name: key.identity.id,
            role: key.identity.role,
            access,
            grants: key.grants,
            uses: key.uses.into_iter().map(UseRecord::from).collect(),
        }
    }

    fn shown_access(&self) -> String {
        let is_default = self.role == Role::Client && self.grants.is_none();
        let shown = match self.access {
            Access::Full if is_default => "full (default)",
            Access::None if is_default => "none (default)",
            Access::Full => "full",
            Access::None => "none",
            Access::Server => "server",
            Access::Revoked => "revoked",
            Access::Granted => {
                let grants = self.grants.iter().flatten();
                let grants: Vec<_> = grants
                    .map(describe_grant)
                    .map(|(right, path)| format!("{right} {path}"))
                    .collect();
                return text::printable(&grants.join(", ")).into_owned();
            }
        };
        shown.to_owned()
    }

    /// Lists the different values of a property among the key's uses, so that one outdated program is not hidden by a newer one.
    fn distinct<T: Ord + Display>(&self, property: fn(&UseRecord) -> T) -> String {
        let values: BTreeSet<T> = self.uses.iter().map(property).collect();
        let values: Vec<_> = values.iter().map(T::to_string).collect();
        or_dash((!values.is_empty()).then(|| values.join(",")))
    }
}

impl From<KeyUse> for UseRecord {
    fn from(used: KeyUse) -> Self {
        Self {
            time: text::rfc3339(used.time_ms),
            time_ms: used.time_ms,
            address: used.address,
            level: used.kind.level,
            tls: used.kind.is_encrypted,
            root: used.kind.root,
        }
    }
}

pub(crate) async fn run(context: &Context, command: Key) -> Result<(), Failure> {
    let (change, applying) = match command {
        Key::List(printing) => return list(context, printing.output).await,
        Key::Limit(limit) => return super::key_limits::change(context, limit).await,
        Key::Limits(printing) => return super::key_limits::list(context, printing.output).await,
        Key::Grant(grant) => {
            let (names, path, right) = (grant.names.0, grant.path, grant.right.into());
            if grant.history {
                let plan = grant_with_history(context, names, path, right, grant.applying.apply).await?;
                return show_plan(context, plan, &grant.applying);
            }
            (KeyChange::Grant { names, path, right }, grant.applying)
        }
        Key::Withdraw(withdraw) => {
            let (names, mut path) = (withdraw.names.0, withdraw.path);
            if withdraw.history {
                path = history_path(&path).map_err(Error::from)?;
            }
            (KeyChange::Withdraw { names, path }, withdraw.applying)
        }
        Key::Default(default) => (KeyChange::Default(default.access.into()), default.applying),
        Key::Revoke(revoke) => {
            let (role, id) = (revoke.role.into(), revoke.name);
            (KeyChange::Revoke(Identity { role, id }), revoke.applying)
        }
        Key::Resume(applying) => {
            let plan = context.operator.resume_keys(applying.apply).await?;
            return show_plan(context, plan, &applying);
        }
    };
    let plan = context.operator.change_keys(change, applying.apply).await?;
    show_plan(context, plan, &applying)
}

/// Grants a directory and its history, which the masters store as two grants.
async fn grant_with_history(
    context: &Context,
    names: Vec<String>,
    path: FsPath,
    right: Right,
    apply: bool,
) -> Result<KeyPlan, Error> {
    let history = KeyChange::Grant {
        names: names.clone(),
        path: history_path(&path)?,
        right: Right::Read,
    };
    // A cluster that cannot grant the history must refuse before anything has changed.
    let mut second = context.operator.change_keys(history.clone(), false).await?;
    let mut plan = context
        .operator
        .change_keys(KeyChange::Grant { names, path, right }, apply)
        .await?;
    if apply {
        second = context.operator.change_keys(history, true).await?;
    }
    plan.changes.extend(second.changes);
    Ok(plan)
}

/// Returns the right and the directory of `grant`, as people read them.
pub(crate) fn describe_grant(grant: &DirectoryGrant) -> (String, FsPath) {
    match history_of(&grant.path) {
        Some(directory) => ("history".to_owned(), directory),
        None => (grant.right.to_string(), grant.path.clone()),
    }
}

async fn list(context: &Context, format: Format) -> Result<(), Failure> {
    let list = context.operator.keys().await?;
    let (default, keys) = (list.default, list.keys.into_iter());
    let keys: Vec<_> = keys.map(|key| KeyRecord::new(key, default)).collect();
    print(format, &ListRecord { default, keys: &keys }, &keys, || table(&keys))?;
    if format == Format::Table {
        context.say(match default {
            DefaultAccess::Full => "client keys that have never been granted a directory have full access",
            DefaultAccess::None => "client keys that have never been granted a directory have no access",
        });
        warn_of_orphaned_grants(context, &keys).await?;
    }
    Ok(())
}

/// Warns of each granted path at which there is no directory, because its grants apply to whichever directory appears there next.
async fn warn_of_orphaned_grants(context: &Context, keys: &[KeyRecord]) -> Result<(), Failure> {
    let mut holders = BTreeMap::<_, Vec<&str>>::new();
    for key in keys.iter().filter(|key| key.access == Access::Granted) {
        for grant in key
            .grants
            .iter()
            .flatten()
            .filter(|grant| history_of(&grant.path).is_none())
        {
            holders.entry(&grant.path).or_default().push(&key.name);
        }
    }
    for (path, names) in holders {
        let is_directory = match context.client.resolve(path).await {
            Ok((found, entry)) => found == *path && entry.is_directory(),
            Err(error) if error.is_retryable() => return Err(error.into()),
            Err(_) => false,
        };
        if !is_directory {
            let warning = format!(
                "warning: {path} is granted to {}, but there is no such directory",
                names.join(", ")
            );
            context.say(&text::printable(&warning));
        }
    }
    Ok(())
}

fn table(keys: &[KeyRecord]) -> Table {
    Columns::of(keys)
        .names("name", |key| &key.name)
        .words("role", |key| key.role)
        .words("last use", |key| {
            or_dash(key.uses.first().map(|last| time::local(last.time_ms)))
        })
        .names("from", |key| key.uses.first().map_or("-", |last| &last.address))
        .words("level", |key| key.distinct(|used| used.level))
        .words("tls", |key| key.distinct(|used| if used.tls { "yes" } else { "no" }))
        .words("root", |key| key.distinct(|used| used.root))
        .words("access", KeyRecord::shown_access)
        .table()
}

fn show_plan(context: &Context, plan: KeyPlan, applying: &Applying) -> Result<(), Failure> {
    let record = PlanRecord {
        changed: applying.apply && !plan.changes.is_empty(),
        changes: plan.changes,
        warnings: plan.warnings,
    };
    print_json(applying.printing.output, &record)?;
    // The sentences contain paths, which users have chosen.
    let label = if applying.apply { "done" } else { "plan" };
    for change in &record.changes {
        context.say(&format!("{label}: {}", text::printable(change)));
    }
    if record.changes.is_empty() {
        context.say("nothing to change");
    }
    for warning in &record.warnings {
        context.say(&format!("warning: {}", text::printable(warning)));
    }
    match applying.apply || record.changes.is_empty() {
        true => Ok(()),
        false => context.not_applied(),
    }
}

#[cfg(test)]
mod tests {
    use gabion_protocol::messages::master::ConnectionKind;

    use super::*;

    fn key(role: Role, name: &str, grants: Option<&[(Right, &str)]>) -> KeyInfo {
        let grant = |&(right, path): &(Right, &str)| DirectoryGrant {
            path: FsPath::parse(path).unwrap(),
            right,
        };
        let id = name.to_owned();
        KeyInfo {
            identity: Identity { role, id },
            is_revoked: name == "eve",
            grants: grants.map(|grants| grants.iter().map(grant).collect()),
            uses: Vec::new(),
        }
    }

    #[test]
    fn the_table_and_json_are_pinned() {
        let used = |time_ms, level, is_encrypted| KeyUse {
            time_ms,
            address: "10.0.0.7".to_owned(),
            kind: ConnectionKind {
                level,
                root: 1,
                is_encrypted,
            },
        };
        let grants = [(Right::Write, "/a"), (Right::Read, "/b\u{1b}")];
        let keys = [
            KeyInfo {
                uses: vec![used(2000, 3, true), used(1000, 2, false)],
                ..key(Role::Client, "ann", Some(&grants))
            },
            key(Role::Client, "bob", None),
            key(Role::Client, "ci", Some(&[])),
            key(Role::Client, "eve", Some(&grants)),
            key(Role::Operator, "op", None),
        ];
        let keys = keys.map(|key| KeyRecord::new(key, DefaultAccess::Full));
        let expected = "\
NAME  ROLE      LAST USE                   FROM      LEVEL  TLS     ROOT  ACCESS
ann   client    1970-01-01 00:00:02+00:00  10.0.0.7  2,3    no,yes  1     write /a, read /b\\u{1b}
bob   client    -                          -         -      -       -     full (default)
ci    client    -                          -         -      -       -     none
eve   client    -                          -         -      -       -     revoked
op    operator  -                          -         -      -       -     full
";
        assert_eq!(table(&keys).to_string(), crate::records::tests::in_local_time(expected));
        let expected = r#"{"name":"ann","role":"client","access":"granted","grants":[{"path":"/a","right":"write"},{"path":"/b\u001b","right":"read"}],"uses":[{"time":"1970-01-01T00:00:02Z","address":"10.0.0.7","level":3,"tls":true,"root":1},{"time":"1970-01-01T00:00:01Z","address":"10.0.0.7","level":2,"tls":false,"root":1}]}"#;
        assert_eq!(serde_json::to_string(&keys[0]).unwrap(), expected);
    }
}
