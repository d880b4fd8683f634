//! The form in which Linux keeps an ACL in an extended attribute. It has numbers instead of names.

use std::collections::BTreeMap;

use super::acl::{Acl, Class, Tag};

/// The attribute of a file on Linux that holds its access ACL.
pub const LINUX_ACCESS_ACL: &str = "system.posix_acl_access";
/// The attribute of a directory on Linux that holds its default ACL.
pub const LINUX_DEFAULT_ACL: &str = "system.posix_acl_default";

const VERSION: [u8; 4] = 2_u32.to_le_bytes();
const OWNER: u16 = 0x01;
const USER: u16 = 0x02;
const OWNING_GROUP: u16 = 0x04;
const GROUP: u16 = 0x08;
const MASK: u16 = 0x10;
const OTHER: u16 = 0x20;
/// The number in an entry that names nobody.
const NO_ID: u32 = u32::MAX;

impl Acl {
    /// Reads the attribute `value`, and asks `name_of` for each user and group in it. Returns `None` if it is malformed.
    pub fn from_linux(value: &[u8], mut name_of: impl FnMut(Class, u32) -> String) -> Option<Self> {
        let (records, []) = value.strip_prefix(&VERSION)?.as_chunks::<8>() else {
            return None;
        };
        let mut entries = BTreeMap::new();
        for &[tag_low, tag_high, bits, _, ref id @ ..] in records {
            let id = u32::from_le_bytes(*id);
            let tag = match u16::from_le_bytes([tag_low, tag_high]) {
                OWNER => Tag::Owner,
                USER => Tag::User(name_of(Class::User, id)),
                OWNING_GROUP => Tag::OwningGroup,
                GROUP => Tag::Group(name_of(Class::Group, id)),
                MASK => Tag::Mask,
                OTHER => Tag::Other,
                _ => return None,
            };
            *entries.entry(tag).or_insert(0o7) &= u32::from(bits);
        }
        Self::of_entries(entries)
    }

    /// Returns the value of the attribute. Two names that have the same number get only the rights that both have.
    ///
    /// # Errors
    /// The first error of `number_of`.
    pub fn to_linux<E>(&self, mut number_of: impl FnMut(Class, &str) -> Result<u32, E>) -> Result<Vec<u8>, E> {
        let mut records = BTreeMap::new();
        for (tag, bits) in self.entries() {
            let key = match tag {
                Tag::Owner => (OWNER, NO_ID),
                Tag::User(name) => (USER, number_of(Class::User, &name)?),
                Tag::OwningGroup => (OWNING_GROUP, NO_ID),
                Tag::Group(name) => (GROUP, number_of(Class::Group, &name)?),
                Tag::Mask => (MASK, NO_ID),
                Tag::Other => (OTHER, NO_ID),
            };
            *records.entry(key).or_insert(0o7) &= bits as u16;
        }
        let mut value = VERSION.to_vec();
        for ((tag, id), bits) in records {
            value.extend(
                tag.to_le_bytes()
                    .into_iter()
                    .chain(bits.to_le_bytes())
                    .chain(id.to_le_bytes()),
            );
        }
        Ok(value)
    }
}
