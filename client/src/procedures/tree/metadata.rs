//! The mode, owner, group, ACLs, time and extended attributes of an entry, in the form in which the cluster stores them.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use gabion_protocol::permissions::{
    ACL_ATTRIBUTES, Intent, LINUX_ACCESS_ACL, LINUX_DEFAULT_ACL, Lost, NewEntry, Permissions, WINDOWS_ACL, decide,
};
use rustix::io::Errno;

use crate::local::acls;
use crate::local::user_names::UserNames;
use crate::{Attributes, Error};

/// All permission bits.
pub(crate) const BITS: u32 = 0o7777;
/// Linux's limit on the value of an attribute, and on the list of their names.
const VALUE_BYTES_MAX: usize = 64 << 10;
/// The attribute that SELinux gives every file. It cannot be removed.
pub(crate) const SELINUX_LABEL: &str = "security.selinux";

/// Which extended attributes of local files are transferred.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Namespaces {
    /// Those of users.
    User,
    /// Also those that only root can set, such as capabilities.
    All,
}

impl Namespaces {
    /// Returns all that this process can read and set.
    pub(crate) fn accessible() -> Self {
        if rustix::process::geteuid().is_root() {
            Self::All
        } else {
            Self::User
        }
    }

    /// Whether the attribute `name` is transferred under this name.
    pub(crate) fn includes(self, name: &str) -> bool {
        name.starts_with("user.")
            || self == Self::All && (name.starts_with("trusted.") || name.starts_with("security."))
    }

    /// Whether the cluster's attribute `name` is transferred, either under this name or as an ACL.
    pub(crate) fn transfers(self, name: &str) -> bool {
        self.includes(name) || ACL_ATTRIBUTES.contains(&name)
    }
}

/// The metadata of an entry, on either side.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct FileMetadata {
    pub(crate) is_link: bool,
    /// The mode as the cluster stores it, which is narrowed if there is an ACL.
    pub(crate) mode: u32,
    /// Nanoseconds since 1970.
    pub(crate) modified: i128,
    /// Owner, group and extended attributes; of a local file only those that are transferred.
    pub(crate) attributes: Attributes,
}

impl FileMetadata {
    /// Reads the metadata of what was `found` at `path`. Attributes that cannot be read or stored are described in `losses`.
    pub(crate) fn of_local(
        path: &Path,
        found: &std::fs::Metadata,
        (people, namespaces): (&UserNames, Namespaces),
        losses: &mut Vec<String>,
    ) -> Result<Self, Error> {
        let (mut permissions, mut extended, shown) = (Permissions::default(), Vec::new(), path.display());
        permissions.set_mode(found.mode() & BITS);
        let names = sized(|buffer| match found.is_symlink() {
            true => rustix::fs::llistxattr(path, buffer),
            false => rustix::fs::listxattr(path, buffer),
        });
        let names = match names {
            Err(Errno::NOTSUP) => Vec::new(),
            // Without the names, an ACL could go unnoticed, and its mask would become the rights of the group.
            names => names.map_err(|error| Error::file("list the attributes of", &shown, &error.into()))?,
        };
        let acl = |name| acls::read(path, name, people).map_err(|error| Error::file("read the ACL of", &shown, &error));
        let mut has_foreign_attribute = false;
        for name in names.split(|byte| *byte == 0) {
            has_foreign_attribute |= [WINDOWS_ACL, acls::NFS4_ACL].map(str::as_bytes).contains(&name);
            match str::from_utf8(name) {
                Ok(LINUX_ACCESS_ACL) => acl(LINUX_ACCESS_ACL)?
                    .into_iter()
                    .for_each(|acl| permissions.set_acl(acl)),
                Ok(LINUX_DEFAULT_ACL) => permissions.default_acl = acl(LINUX_DEFAULT_ACL)?,
                Ok(name) if namespaces.includes(name) => {
                    let value = sized(|buffer| match found.is_symlink() {
                        true => rustix::fs::lgetxattr(path, name, buffer),
                        false => rustix::fs::getxattr(path, name, buffer),
                    });
                    match value {
                        Ok(value) => extended.push((name.to_owned(), value)),
                        Err(error) => losses.push(format!("cannot read the attribute {name} of {shown}: {error}")),
                    }
                }
                Err(_) if namespaces.includes(&String::from_utf8_lossy(name)) => {
                    losses.push(format!(
                        "skipped an attribute of {shown}, because its name is not valid UTF-8"
                    ));
                }
                Ok(_) | Err(_) => {}
            }
        }
        if has_foreign_attribute
            && let Some((name, _)) = acls::foreign(path)
            && extended.iter().all(|(kept, _)| kept != name)
        {
            let lost = Lost {
                foreign_acl: true,
                ..Lost::default()
            };
            let kind = if found.is_dir() {
                NewEntry::Directory
            } else {
                NewEntry::File
            };
            permissions = decide(Intent::Preserve(&permissions, lost), kind);
            losses.push(format!(
                "cannot preserve the ACL in the attribute {name} of {shown}, so only the owner has access to its copy"
            ));
        }
        let acls = permissions.attributes().into_iter();
        extended.extend(acls.filter_map(|(name, value)| Some((name.to_owned(), value?))));
        Ok(Self {
            is_link: found.is_symlink(),
            mode: permissions.stored_mode(),
            modified: i128::from(found.mtime()) * 1_000_000_000 + i128::from(found.mtime_nsec()),
            attributes: Attributes {
                owner: people.users.name(found.uid()),
                group: people.groups.name(found.gid()),
                extended,
            },
        })
    }
}

/// Returns what `read` writes into a buffer. Most values are short, so a small one is tried first.
fn sized(read: impl Fn(&mut [u8]) -> rustix::io::Result<usize>) -> rustix::io::Result<Vec<u8>> {
    let into = |buffer: &mut [u8]| read(buffer).map(|length| buffer[..length].to_vec());
    match into(&mut [0; 256]) {
        Err(Errno::RANGE) => into(&mut vec![0; VALUE_BYTES_MAX]),
        short => short,
    }
}
