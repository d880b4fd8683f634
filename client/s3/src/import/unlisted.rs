//! Deals with the keys that a store has but may leave out of its listings.
//!
//! MinIO hides `a/b` from every listing while the key `a` exists, and no request reveals it. Only the names on its drives do.

use std::collections::BTreeSet;
use std::sync::Arc;

use gabion_client::terminal::Failure;

use super::context::Import;
use super::key;
use super::trouble::{Outcome, Trouble};

/// Returns the keys that the user has named with `--keys`.
pub(super) fn named_keys(import: &Import) -> Outcome<BTreeSet<String>> {
    let Some(path) = &import.options.keys else {
        return Ok(BTreeSet::new());
    };
    let text = std::fs::read_to_string(path);
    let text = text.map_err(|error| Trouble::Fatal(Failure::local("read", path.display(), &error)))?;
    Ok(text.lines().filter(|line| !line.is_empty()).map(key_of).collect())
}

/// Imports a `key` that the listing of the bucket lacks, or says why that is impossible.
pub(super) async fn import(import: Arc<Import>, key: String) -> Result<(), Failure> {
    let outcome = match import.source.history(&key).await {
        Ok(Some(history)) if history.is_empty() => match import.source.has_version(&key, None).await {
            Ok(true) => Err(key::unlisted()),
            gone => gone.map(drop),
        },
        Ok(Some(history)) => return key::import(import, key, history, None).await,
        listed => listed.and(Err(Trouble::Changed)),
    };
    key::conclude(&import, &key, outcome)
}

/// Reports an omission if the listing, which had `page_count` pages, may have left keys out. Success would claim a complete copy.
/// `unnamed` is a listed key that the user has not named.
pub(super) fn report_doubt(import: &Import, page_count: usize, unnamed: Option<&str>) {
    let (source, has_names) = (&import.source, import.options.keys.is_some());
    let doubt = if source.hides_keys() && !has_names {
        "MinIO does not list a key such as a/b while the key a exists, so the copy may lack such keys; --keys finds them"
    } else if let Some(key) = unnamed.filter(|_| source.hides_keys()) {
        &format!(
            "the file of --keys lacks {key:?}, so it may also lack keys that MinIO hides; list the keys again, on one drive of each erasure set"
        )
    } else if source.skips_keys() && page_count > 1 && !has_names {
        "this store can skip keys when it lists versions; all current objects are found, but the history of a deleted one only with --keys"
    } else {
        return;
    };
    import.report.omit("the listing", doubt);
}

/// Returns the key for a `line` with a key, or with the path of an object's metadata in the bucket's directory on a drive of MinIO.
fn key_of(line: &str) -> String {
    let path = line.strip_prefix("./").unwrap_or(line);
    let name = path.strip_suffix("/xl.meta").unwrap_or(path);
    name.strip_suffix("__XLDIR__")
        .map_or_else(|| name.to_owned(), |folder| format!("{folder}/"))
}
