//! `gabion serve s3 keys import`.
//!
//! Invariants:
//! * After a successful run, no key from that MinIO works unless its account works there.
//! * A key that has ended returns only if the operator asks for it. For that, the masters remember the names that keys have had at any root.
//! * An archive that may be older than an imported one changes nothing, unless the operator asks for it.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;

use gabion_client::ErrorCode;
use gabion_client::terminal::text::printable;
use gabion_client::terminal::{Columns, Failure, Format, Output};
use gabion_protocol::output::note;
use serde::Serialize;
use serde_json::json;

use crate::access::keys::minio::{self, Account, Omission};
use crate::access::keys::{AccessKey, Imported, KeyStore};
use crate::command::args::ImportKeys;
use crate::store;
use crate::store::cached::CACHE_TIME;

const OMITTED: &str = "omit";

/// What happens to one account.
#[derive(Serialize)]
struct Outcome {
    access_key_id: String,
    action: &'static str,
    notes: Vec<String>,
}

/// Decides what each account needs.
struct Plan<'a> {
    options: &'a ImportKeys,
    /// The time of the archive.
    exported: String,
    /// The names that keys have ever had.
    used_names: BTreeSet<String>,
    /// The keys as they will be after the steps so far.
    keys: BTreeMap<String, AccessKey>,
}

impl Plan<'_> {
    fn is_from_source(&self, key: &AccessKey) -> bool {
        key.imported
            .as_ref()
            .is_some_and(|imported| imported.source == self.options.source)
    }

    fn is_revived(&self, name: &str) -> bool {
        self.options.revive.iter().any(|given| given == name || given == "*")
    }

    /// Returns the time of the archive that `key` comes from, if that is newer than this one.
    fn newer_export<'a>(&self, key: &'a AccessKey) -> Option<&'a String> {
        let exported = &key.imported.as_ref()?.exported;
        (self.is_from_source(key) && *exported > self.exported).then_some(exported)
    }

    /// Returns whether `key` must get the time of this archive, although nothing else about it changes.
    fn needs_date(&self, key: &AccessKey) -> bool {
        let mut imports = self.keys.values().filter_map(|key| key.imported.as_ref());
        let is_this =
            |imported: &Imported| imported.source == self.options.source && imported.exported == self.exported;
        // A time from a wrong clock must not hold up the later imports. One key with this time is enough to refuse the earlier archives.
        self.newer_export(key).is_some() || key.guest.is_none() && !imports.any(is_this)
    }

    /// Returns what happens to `account`, and the key to store for it.
    fn step(&self, account: Account) -> (Outcome, Option<AccessKey>) {
        let Account {
            name,
            secret,
            parent,
            key,
            notes,
        } = account;
        let (found, mut notes) = (self.keys.get(&name), Vec::from_iter(notes));
        // The previous release did not mark the keys that it imported.
        let is_unmarked =
            |old: &AccessKey| old.imported.is_none() && old.secret == secret && old.is_policy_only && !old.is_read_only;
        let old = found.filter(|old| self.is_from_source(old) || is_unmarked(old));
        let is_removed =
            |name: &String| !self.keys.contains_key(name) && self.used_names.contains(name) && !self.is_revived(name);
        let mut explain = |action, why: &str| {
            notes.insert(0, why.to_owned());
            action
        };
        let removed = std::iter::once(&name)
            .chain(&parent)
            .find(|name| is_removed(name))
            .filter(|_| found.is_none());
        let (action, new) = match (key.and_then(|key| self.under(key, parent.as_deref())), old, removed) {
            (_, None, _) if found.is_some() => (
                explain(
                    OMITTED,
                    &format!("another key has this name; remove it, and add `--revive {name}`"),
                ),
                None,
            ),
            (Err(Omission::Disabled), None, _) => ("skip (disabled)", None),
            (_, _, Some(name)) => {
                let why = format!("the key {name} was removed, or is at another root; `--revive {name}` imports it");
                (explain("skip (removed)", &why), None)
            }
            (Err(Omission::Disabled), Some(old), _) => ("disable", Some(self.disabled(old))),
            (Err(Omission::Unsupported(why)), old, _) => {
                let effect = old.map_or("", |_| ", so its key is disabled");
                (
                    explain(OMITTED, &format!("{why}{effect}")),
                    old.map(|old| self.disabled(old)),
                )
            }
            (Ok(key), None, _) => ("add", Some(self.marked(key).owned_by_namesake())),
            (Ok(key), Some(old), _) => {
                let mut new = updated(old, self.marked(key));
                if old.imported.as_ref().is_some_and(|imported| imported.has_own_policy)
                    && let Some(imported) = &mut new.imported
                {
                    imported.has_own_policy = true;
                    new.policy.clone_from(&old.policy);
                    notes.push("its policy was replaced here, and stays as it is".to_owned());
                }
                match new == self.dated(old.clone()) {
                    true => ("keep", self.needs_date(old).then_some(new)),
                    false => ("update", Some(new)),
                }
            }
        };
        let new = new.filter(|new| Some(new) != old);
        (
            Outcome {
                access_key_id: name,
                action,
                notes,
            },
            new,
        )
    }

    /// Makes `key` a service account of the imported user `parent`, if there is one.
    fn under(&self, key: AccessKey, parent: Option<&str>) -> Result<AccessKey, Omission> {
        let Some(name) = parent else { return Ok(key) };
        let parent = self.keys.get(name).filter(|parent| self.is_from_source(parent));
        let parent = parent.ok_or_else(|| Omission::Unsupported(format!("its parent {name} is not imported")))?;
        key.under(parent).map_err(|why| Omission::Unsupported(why.to_owned()))
    }

    fn marked(&self, key: AccessKey) -> AccessKey {
        let imported = Some(Imported {
            source: self.options.source.clone(),
            is_disabled: false,
            has_own_policy: false,
            expires_ms: key.expires_ms,
            exported: self.exported.clone(),
        });
        AccessKey { imported, ..key }
    }

    fn dated(&self, mut key: AccessKey) -> AccessKey {
        if let Some(imported) = &mut key.imported {
            imported.exported.clone_from(&self.exported);
        }
        key
    }

    fn disabled(&self, old: &AccessKey) -> AccessKey {
        let imported = Some(Imported {
            source: self.options.source.clone(),
            is_disabled: true,
            ..old.imported.clone().unwrap_or_default()
        });
        let key = AccessKey {
            imported,
            ..old.clone()
        };
        // Only its own site can change a key.
        if key.guest.is_some() { key } else { self.dated(key) }
    }
}

/// Returns `new` as the successor of `old`. An expiry that an operator has set here still counts.
fn updated(old: &AccessKey, new: AccessKey) -> AccessKey {
    let imported_ms = old.imported.as_ref().and_then(|imported| imported.expires_ms);
    let own_ms = old.expires_ms.filter(|ms| Some(*ms) != imported_ms);
    AccessKey {
        number: old.number,
        guest: old.guest.clone(),
        suspension: old.suspension,
        owner: new.owner.clone().or_else(|| old.owner.clone()),
        expires_ms: own_ms.into_iter().chain(new.expires_ms).min(),
        ..new
    }
}

/// Reports what the import does, and does it if that is asked for. Fails after that if an account had to be left out.
pub(super) async fn run(
    keys: &KeyStore,
    options: &ImportKeys,
    as_json: bool,
    output: &mut Output,
) -> Result<(), Failure> {
    let (archive, apply) = (&options.archive, options.apply);
    let file = File::open(archive).map_err(|error| Failure::local("read", archive.display(), &error))?;
    let export = minio::parse(file, options.root_user.clone()).map_err(|why| {
        let help = "create the archive with `mc admin cluster iam export ALIAS`";
        Failure::usage(format!("cannot read {}: {why}", archive.display()), help)
    })?;
    let mut plan = Plan {
        options,
        exported: export.exported,
        keys: keys.all().await?,
        used_names: keys.used_names().await?,
    };
    let imported = BTreeSet::from_iter(
        plan.keys
            .values()
            .filter(|key| plan.is_from_source(key))
            .map(|key| key.name.clone()),
    );
    let doubt = match plan.keys.values().filter_map(|key| plan.newer_export(key)).max() {
        Some(newest) => Some(format!("is older than the archive from {newest}")),
        None => (export.is_repacked && !imported.is_empty())
            .then(|| "was packed again after its export, so it may be older than the archive".to_owned()),
    };
    if let Some(doubt) = doubt.filter(|_| !options.allow_older) {
        let message = format!("{} {doubt} that was already imported", archive.display());
        let help = "export the accounts again, or add --allow-older to bring back their earlier secrets and rights";
        return Err(Failure::usage(message, help));
    }
    let accounts = export.accounts;
    let present = BTreeSet::from_iter(accounts.iter().map(|account| account.name.clone()));
    let (mut outcomes, mut has_changed) = (Vec::new(), false);
    for name in imported.difference(&present) {
        if apply {
            // A service account may have gone with its parent.
            store::optional(keys.remove(name).await)?;
        }
        has_changed = true;
        let notes = vec!["the archive does not have it any more".to_owned()];
        outcomes.push(Outcome {
            access_key_id: name.clone(),
            action: "remove",
            notes,
        });
    }
    let (users, services): (Vec<_>, Vec<_>) = accounts.into_iter().partition(|account| account.parent.is_none());
    for accounts in [users, services] {
        // A service account needs the number that the masters have given to its parent.
        if apply {
            plan.keys = keys.all().await?;
        }
        for account in accounts {
            let (mut outcome, new) = plan.step(account);
            if let Some(new) = new {
                let old = plan.keys.get(&new.name);
                has_changed |= old.is_some();
                // Only its own site can change a key, but either site can end it.
                let must_end = new.guest.is_some() && new.is_disabled();
                if must_end {
                    outcome
                        .notes
                        .push("its key belongs to the other site, so it is removed instead".to_owned());
                }
                let stored = match old {
                    _ if !apply => Ok(()),
                    _ if must_end => store::optional(keys.remove(&new.name).await).map(drop),
                    Some(old) => keys.replace(old, &new).await,
                    None => keys.add(&new).await,
                };
                match stored.map_err(Failure::from) {
                    Ok(()) => drop(plan.keys.insert(new.name.clone(), new)),
                    Err(failure) if failure.concerns_all() => return Err(failure),
                    // One refusal must not leave the access of the later accounts as it is.
                    Err(failure) => (outcome.action, outcome.notes) = (OMITTED, vec![failure.line()]),
                }
            }
            outcomes.push(outcome);
        }
    }
    if apply && has_changed {
        tokio::time::sleep(CACHE_TIME).await;
    }
    outcomes.sort_by(|first, second| first.access_key_id.cmp(&second.access_key_id));
    print(&outcomes, apply, as_json, output)?;
    match outcomes.iter().filter(|outcome| outcome.action == OMITTED).count() {
        0 => Ok(()),
        omitted => Err(Failure::code(
            ErrorCode::InvalidArgument,
            format!("{omitted} of {} accounts cannot be imported", outcomes.len()),
            "resolve what their notes say, or create those keys with `gabion serve s3 keys add`",
        )),
    }
}

fn print(outcomes: &[Outcome], is_applied: bool, as_json: bool, output: &mut Output) -> Result<(), Failure> {
    if as_json {
        output.object(Format::Json, &json!({ "applied": is_applied, "keys": outcomes }))?;
        return output.flush();
    }
    let columns = Columns::of(outcomes)
        .names("name", |outcome| &outcome.access_key_id)
        .words("action", |outcome| outcome.action)
        .words("notes", |outcome| printable(&outcome.notes.join("; ")).into_owned());
    output.table(&columns.table())?;
    output.flush()?;
    if !is_applied {
        note(format_args!("nothing was changed; add --apply to import the keys"));
    }
    Ok(())
}
