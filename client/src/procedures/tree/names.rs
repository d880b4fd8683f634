//! The names under which an exact copy stores local names that the cluster cannot hold **[format]**.
//!
//! A name that is not UTF-8 is [encoded](crate::name_encoding) as a mount does it. If that is too long, or the name is reserved, the
//! entry gets a *substitute*: U+FDD1, the readable beginning of the name, and a hash. An attribute then holds the original.

use std::collections::HashMap;
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use gabion_protocol::limits::{NAME_BYTES_MAX, SNAPSHOT_DIRECTORY};
use gabion_protocol::text::cut;
use sha2::{Digest as _, Sha256};

use super::local;
use crate::{Error, Metadata, name_encoding};

const MARK: char = '\u{fdd1}';
/// Begins the name of the attribute with the original. The hash follows, because hard links share their attributes.
pub(crate) const ATTRIBUTE_PREFIX: &str = "gabion.name.";
/// The number of bytes of the original that a substitute shows.
const SHOWN_BYTES: usize = 200;

/// Returns the name that the cluster stores for `local`. For a substitute, it also returns the attribute that the entry needs.
pub(crate) fn stored(local: &OsStr) -> (String, Option<(String, Vec<u8>)>) {
    match name_encoding::encode(local) {
        Some(name) if name.len() <= NAME_BYTES_MAX && name != SNAPSHOT_DIRECTORY && !name.starts_with(MARK) => {
            (name.into_owned(), None)
        }
        _ => {
            let digest = Sha256::digest(local.as_bytes());
            let hash = gabion_protocol::keys::hex(&digest[..16]);
            let name = format!("{MARK}{}~{hash}", cut(&local.to_string_lossy(), SHOWN_BYTES));
            (
                name,
                Some((format!("{ATTRIBUTE_PREFIX}{hash}"), local.as_bytes().to_vec())),
            )
        }
    }
}

/// Returns the local name of `found`, which was read with all its attributes. Returns `None` for a substitute without its original.
pub(crate) fn local(found: &Metadata) -> Option<OsString> {
    let name = &found.entry.name;
    let local = match name.strip_prefix(MARK) {
        Some(rest) => {
            OsStr::from_bytes(found.attribute(&format!("{ATTRIBUTE_PREFIX}{}", rest.rsplit_once('~')?.1))?).to_owned()
        }
        None => name_encoding::decode(name).into_owned(),
    };
    // Any client can set the attribute, and it must not lead out of the directory.
    let is_safe = || stored(&local).0 == *name && !local.as_bytes().contains(&b'/');
    (local == name.as_str() || is_safe()).then_some(local)
}

/// The local names of those stored names that differ from them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct LocalNames(pub(crate) Arc<HashMap<String, OsString>>);

impl LocalNames {
    /// Returns the path of `name`, which came from the cluster, below the local directory `root`. An empty name stands for `root`.
    pub(crate) fn join(&self, root: &Path, name: &str) -> Result<PathBuf, Error> {
        let mut names = name.split('/').skip_while(|_| name.is_empty());
        names.try_fold(root.to_owned(), |path, name| match self.0.get(name) {
            Some(local) => Ok(path.join(local)),
            None => local::below(&path, name),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_form_is_fixed() {
        let hash = "c3b00bc96afa22c6113881fc6e6e56a4";
        let attribute = (format!("gabion.name.{hash}"), b".snapshot".to_vec());
        assert_eq!(
            stored(".snapshot".as_ref()),
            (format!("\u{fdd1}.snapshot~{hash}"), Some(attribute))
        );
        assert_eq!(stored(OsStr::from_bytes(b"caf\xe9")), ("\u{fdd0}café".to_owned(), None));
        for name in [&[0xe9; 255][..], "\u{fdd0}café".as_bytes(), "\u{fdd1}a".as_bytes()] {
            let (substitute, attribute) = stored(OsStr::from_bytes(name));
            assert!(gabion_protocol::path::check_name(&substitute).is_ok(), "{substitute}");
            assert_eq!(attribute.unwrap().1, name);
        }
    }
}
