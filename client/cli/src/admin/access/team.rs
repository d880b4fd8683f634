//! `gabion admin key grant --team`: adds the ACLs by which the members of a group can change each other's files.

use gabion_client::terminal::people::stored_name;
use gabion_client::terminal::{Failure, text};
use gabion_client::{AttributeChange, AttributeFilter, ChangeOptions, Error, FsPath, Metadata, Right};
use gabion_protocol::keys::{Delegate, split_delegate};
use gabion_protocol::limits::LIST_PAGE_MAX;
use gabion_protocol::messages::master::{Computed, KeyPlan};
use gabion_protocol::permissions::{ACL_ATTRIBUTES, Permissions, WINDOWS_ACL};

use crate::context::Context;

/// Returns the groups that the key `names` stand for, as ACLs name them.
pub(super) fn groups(names: &[String]) -> Result<Vec<String>, Failure> {
    let group = |name: &String| match split_delegate(name) {
        Some((_, Delegate::Group(group))) => Ok(stored_name(group)),
        _ => Err(Failure::usage(
            format!("--team needs groups, and {name} is not one"),
            "name a group of the console's provider, such as web/group:lab",
        )),
    };
    names.iter().map(group).collect()
}

/// Gives the `groups` the `right` to the directory `path`, and to all in it that they can read. Without `apply`, it only counts the entries.
/// Adds the result to `plan`.
pub(super) async fn admit(
    context: &Context,
    (groups, path, right): (&[String], &FsPath, Right),
    apply: bool,
    plan: &mut KeyPlan,
) -> Result<(), Error> {
    let (client, itself, writes) = (&context.client, FsPath::root(), right >= Right::Write);
    let filter = AttributeFilter::computed(&[Computed::Revision], ACL_ATTRIBUTES.into_iter().chain([WINDOWS_ACL]));
    let top = client.resolve(path).await?.1.ino;
    let top = client.at(top).stat(&itself, filter.clone()).await?;
    let (mut changed, mut private) = (0, 0);
    // Each step is an entry, or the rest of a directory after a name.
    let mut waiting: Vec<(Metadata, Option<String>)> = vec![(top.clone(), None)];
    while let Some((found, after)) = waiting.pop() {
        context.stop.check()?;
        let (names, is_directory) = (client.at(found.entry.ino), found.entry.is_directory());
        if after.is_none() {
            let (old, is_top) = (Permissions::of(&found), found.entry.ino == top.entry.ino);
            let admitted = groups
                .iter()
                .filter(|group| is_top || old.shows_to(group, is_directory));
            let mut new = old.clone();
            match admitted
                .inspect(|group| new.admit_team(group, is_directory, writes))
                .count()
            {
                0 => {
                    private += 1;
                    continue;
                }
                _ if new == old => {}
                _ => {
                    changed += 1;
                    if apply {
                        names.update(&itself, change_to(&new).if_unchanged(&found)).await?;
                    }
                }
            }
        }
        if is_directory {
            let page = names
                .list(&itself, after.as_deref(), LIST_PAGE_MAX as u32, filter.clone())
                .await?;
            waiting.extend(page.continuation().map(|after| (found, Some(after))));
            let entries = page.entries.into_iter().filter(|below| below.entry.target().is_none());
            waiting.extend(entries.map(|below| (below, None)));
        }
    }
    let (team, [changed_text, private_text]) = (groups.join(", "), [changed, private].map(|n| text::count(n, "entry")));
    let verb = if writes { "change" } else { "read" };
    plan.changes
        .extend((changed > 0).then(|| format!("let {team} {verb} {changed_text} at {path}, and all new ones")));
    plan.warnings
        .extend((private > 0).then(|| format!("{team} cannot read {private_text} in {path}; that stays as it is")));
    Ok(())
}

fn change_to(permissions: &Permissions) -> ChangeOptions {
    let mut options = ChangeOptions::default();
    for (name, value) in permissions.attributes() {
        let name = name.to_owned();
        let set = value.map(|value| AttributeChange::Set { name, value });
        options.attributes.changes.extend(set);
    }
    options
}
