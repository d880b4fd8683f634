//! Brings back the permissions of a directory, and warns if a restore may give someone access.

use gabion_protocol::permissions::{self, ACL_ATTRIBUTES, STICKY};
use gabion_protocol::text::printable;

use super::transfer::conditional::{Current, attribute_changes};
use super::tree::listing::Node;
use super::{Control, Event};
use crate::connections::masters::verbatim;
use crate::{AttributeUpdate, Attributes, Client, EntryKind, Error, FsPath};

/// The mode of an entry, and the attributes that have its owner, its group and its ACLs.
pub(super) type Permissions<'a> = (u32, &'a Attributes);

/// Whether a restore makes its changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Run {
    Preview,
    Apply,
}

/// Returns the warning for a directory that a restore has created without knowing its former permissions.
#[must_use]
pub fn unknown_directory_warning(path: &FsPath) -> String {
    format!(
        "recreated {} with mode 755 and no owner, which may reopen access; set its permissions again if it was private",
        printable(path.as_str())
    )
}

/// Warns if the existing entry at `path` gets more permissions, or another owner or group.
pub(super) fn warn_of_access(
    path: &FsPath,
    (present_mode, present): Permissions<'_>,
    (mode, wanted): Permissions<'_>,
    control: &Control,
) {
    let mut changes = Vec::new();
    let [before, after] = [(present_mode, present), (mode, wanted)]
        .map(|(mode, attributes)| permissions::Permissions::with_attributes(mode, attributes));
    // The sticky bit is the only one that takes a permission away.
    if (mode ^ STICKY) & !(present_mode ^ STICKY) != 0 {
        changes.push(format!("mode {present_mode:03o} becomes {mode:03o}"));
    }
    // Without an ACL, the narrowed mode says everything. Any new one may name somebody.
    if let Some(acl) = after.acl().filter(|acl| before.acl() != Some(acl)) {
        changes.push(format!("the ACL becomes {acl}"));
    }
    if before.windows_acl != after.windows_acl {
        changes.push("the Windows ACL changes".to_owned());
    }
    if before.default_acl != after.default_acl {
        let acl = after
            .default_acl
            .map_or_else(|| "(none)".to_owned(), |acl| acl.to_string());
        changes.push(format!("the default ACL becomes {acl}"));
    }
    for (what, present, wanted) in [
        ("owner", &present.owner, &wanted.owner),
        ("group", &present.group, &wanted.group),
    ] {
        if present != wanted {
            let [present, wanted] =
                [present, wanted].map(|name| if name.is_empty() { "(none)" } else { name.as_str() });
            changes.push(format!("{what} {present} becomes {wanted}"));
        }
    }
    if !changes.is_empty() {
        let warning = format!("restoring {path} may reopen access to it: {}", changes.join(", "));
        control.emit(Event::Warning(&printable(&warning)));
    }
}

/// Gives the existing directory `path` these permissions. It keeps its other extended attributes, which may be the settings of a
/// bucket or a volume.
pub(super) async fn restore_directory(
    client: &Client,
    path: &FsPath,
    (mode, wanted): Permissions<'_>,
    run: Run,
    control: &Control,
) -> Result<(), Error> {
    let current = Current::read(client, path, &Node::of(EntryKind::Directory)).await?;
    if !current.entry.is_directory() {
        return Ok(());
    }
    warn_of_access(path, (current.entry.mode, &current.attributes), (mode, wanted), control);
    let is_acl = |(name, _): &&(String, Vec<u8>)| ACL_ATTRIBUTES.contains(&name.as_str());
    let others = current
        .attributes
        .extended
        .iter()
        .filter(|attribute| !is_acl(attribute));
    let wanted = Attributes {
        extended: others.chain(wanted.extended.iter().filter(is_acl)).cloned().collect(),
        ..wanted.clone()
    };
    let update = AttributeUpdate {
        mode: (mode != current.entry.mode).then_some(mode),
        modified_ms: None,
        changes: attribute_changes(wanted, &current.attributes),
    };
    match run {
        Run::Preview => Ok(()),
        Run::Apply => verbatim(current.update(update, None)).await,
    }
}
