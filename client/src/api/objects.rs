//! Files as objects: the conventions that the S3 gateway and `gabion-object-store` share, so that each reads what the
//! other wrote.
//!
//! A bucket is a directory, and an object is a file below it, whose path from there on is its key. Implicit directories
//! come and go with the files in them. What an object has besides its bytes is kept in extended attributes, as UTF-8 text.

use gabion_protocol::limits::SNAPSHOT_DIRECTORY;
use gabion_protocol::messages::master::{Computed, DirectoryUse, Edit, EditAction, FileTime, Mutation, MutationTimes};
use gabion_protocol::permissions::{ACCESS_ACL, DEFAULT_ACL, NewEntry, NewMode, Permissions, USUAL_UMASK};

use crate::{
    AttributeFilter, ChangeOptions, Client, Error, ErrorCode, FsPath, Ino, KeyQuery, Metadata, Precondition,
    QuotaLimits,
};

/// The attribute that holds the ETag with which a file was created: see [`etag_attribute`] and [`etag`].
pub const ETAG: &str = "s3.etag";
/// The attribute that makes a directory an empty object whose key ends in a slash. Its value has no meaning.
pub const DIRECTORY_MARKER: &str = "s3.directory";
/// The attribute that holds an object's tags, encoded as the query of a URL.
pub const TAGS: &str = "s3.tags";
/// Begins the names of attributes that hold HTTP headers; the header's name follows in lower case.
pub const HEADER_PREFIX: &str = "s3.header.";
/// Begins the names of attributes that hold user metadata; the name follows, without `x-amz-meta-`.
pub const USER_PREFIX: &str = "s3.meta.";
/// The directory beside the buckets that holds their unfinished multipart uploads, as `BUCKET/ID`.
pub const UPLOADS: &str = gabion_protocol::access::s3::UPLOADS_DIRECTORY;
/// The attribute of such an upload's directory that holds the key of its object.
pub const UPLOAD_KEY: &str = "s3.upload.key";

/// An upload's id begins with its time in so many hexadecimal digits, so that the uploads of a key are listed oldest first.
const TIME_DIGITS: usize = 12;

/// Returns the path that salvage gives a part of the upload `id` of `object`: the parts of an upload are listed in their
/// order, in a directory beside the object. Returns `None` if that path is too long.
#[must_use]
pub fn salvaged_part_path(object: &FsPath, id: &str, number: impl std::fmt::Display) -> Option<FsPath> {
    FsPath::parse(&format!("{object}.parts-{id}/{number:05}")).ok()
}

/// Returns an id for a new upload or part, which no other has.
#[must_use]
pub fn new_upload_id() -> String {
    let now_ms = gabion_protocol::process::wall_ms();
    format!(
        "{now_ms:0TIME_DIGITS$x}{:016x}{:016x}",
        crate::base::random(),
        crate::base::random()
    )
}

/// Returns when the upload `id` began, in milliseconds since 1970; `None` if that is no id.
#[must_use]
pub fn upload_began_ms(id: &str) -> Option<i64> {
    i64::from_str_radix(id.get(..TIME_DIGITS)?, 16).ok()
}

/// Returns whether the `file` at `key` is an unfinished part of a store below the listed directory, and so no object. Such a store keeps
/// its parts in `.uploads/STORE/UPLOAD/PART`. `file` must have been asked for with [`ETAG`], which only an object has.
#[must_use]
pub fn is_part(key: &str, file: &Metadata) -> bool {
    let is_id = |name: &str| name.len() == TIME_DIGITS + 32 && name.bytes().all(|digit| digit.is_ascii_hexdigit());
    let mut names = key.rsplit('/');
    names.next().is_some_and(is_id)
        && names.next().is_some_and(is_id)
        && names.nth(1) == Some(UPLOADS)
        && file.attribute(ETAG).is_none()
}

/// Returns whether a listing of `root` shows `key`. It hides unfinished parts, and the common prefixes of their directories unless those
/// hold an object. `file` is `None` for a common prefix, and a directory with the attribute `marker` counts as an object.
///
/// # Errors
/// As [`Client::list_keys`].
pub async fn is_listed(
    client: &Client,
    root: &FsPath,
    key: &str,
    file: Option<&Metadata>,
    marker: Option<&str>,
) -> Result<bool, Error> {
    let is_object = |key: &str, file: Option<&Metadata>| file.is_none_or(|file| !is_part(key, file));
    if file.is_some() || key.split('/').all(|name| name != UPLOADS) {
        return Ok(is_object(key, file));
    }
    let mut after = None;
    loop {
        let query = KeyQuery {
            prefix: key.to_owned(),
            after,
            marker_attribute: marker.map(str::to_owned),
            attributes: AttributeFilter::Named(vec![ETAG.to_owned()]),
            ..KeyQuery::default()
        };
        let page = Box::pin(client.list_keys(root, query)).await?;
        let is_found = page
            .keys
            .iter()
            .any(|below| is_object(&below.key, below.metadata.as_ref()));
        if is_found || page.next.is_none() {
            return Ok(is_found);
        }
        after = page.next;
    }
}

/// Returns the ETag of a file without quotes. `file` must have been asked for with the attribute [`ETAG`].
///
/// A file that has no such attribute, or was changed since it was created, is named by its inode and generation. The
/// dash between them tells S3's clients that the ETag is not an MD5.
#[must_use]
pub fn etag(file: &Metadata) -> String {
    stored_etag(file).map_or_else(|| file.version().to_string(), str::to_owned)
}

/// Returns the ETag with which `file` was created, unless its bytes are others by now.
#[must_use]
pub fn stored_etag(file: &Metadata) -> Option<&str> {
    let stored = str::from_utf8(file.attribute(ETAG)?).ok()?;
    let (etag, _) = stored.split_once(' ')?;
    // Any client can set an attribute, and the ETag goes into headers.
    let is_valid = !etag.is_empty() && etag.bytes().all(|byte| byte.is_ascii_hexdigit() || byte == b'-');
    let is_current = file.generation == 0 && stored == etag_attribute(etag, file.entry.length, file.entry.crc);
    (is_valid && is_current).then_some(etag)
}

/// Returns the value of [`ETAG`] for a new file with `length` and `crc`. They are part of it because the copy of a changed
/// file may get its attributes, and begins at generation 0 again.
#[must_use]
pub fn etag_attribute(etag: &str, length: u64, crc: u32) -> String {
    format!("{etag} {length} {crc:08x}")
}

/// Returns the path of `key` in the bucket `root`. One slash at the end of the key is ignored.
///
/// # Errors
/// [`ErrorCode::InvalidArgument`], with the reason, if no file can have this key. Nothing is normalised: two keys must not
/// stand for one file.
pub fn path_of(root: &FsPath, key: &str) -> Result<FsPath, Error> {
    let refuse = |why: String| {
        Error::new(
            ErrorCode::InvalidArgument,
            format!("the object key is not a valid file path: {why}"),
        )
    };
    for name in key.strip_suffix('/').unwrap_or(key).split('/') {
        match name {
            "" => {
                return Err(refuse(
                    "it is empty, begins with a slash, or contains consecutive slashes".to_owned(),
                ));
            }
            SNAPSHOT_DIRECTORY => return Err(refuse(format!("the name `{name}` is reserved for snapshots"))),
            _ => {}
        }
    }
    FsPath::parse(&format!("{root}/{key}")).map_err(|why| refuse(why.to_string()))
}

/// Removes the directories between the bucket `root` and the path `removed` that have become empty. Only those are
/// removed that were created for an object, and have no marker, snapshots, settings or permissions of their own. Each removal has the
/// `conditions`.
///
/// # Errors
/// Any error of reaching the masters ([`Error`]).
pub async fn remove_empty_parents(
    client: &Client,
    root: &FsPath,
    removed: &FsPath,
    conditions: &ChangeOptions,
) -> Result<(), Error> {
    let mut path = removed.clone();
    while let Some((parent, _)) = path.parent_and_name()
        && parent != *root
        && root.holds(&parent)
    {
        match remove_if_unused(client, &parent, conditions.clone()).await {
            Ok(true) => path = parent,
            Ok(false) => break,
            Err(error) => match error.code() {
                // Another client was faster, with removing it or with using it.
                ErrorCode::NotFound | ErrorCode::NotDirectory | ErrorCode::NotEmpty | ErrorCode::PreconditionFailed => {
                    break;
                }
                _ => return Err(error),
            },
        }
    }
    Ok(())
}

/// Returns the permissions that `directory` would get if it were removed, and then created again for a new object.
///
/// # Errors
/// As [`crate::At::stat`] for its parent.
pub async fn permissions_if_recreated(client: &Client, directory: &FsPath) -> Result<Permissions, Error> {
    let mut above = Permissions::default();
    if let Some((parent, _)) = directory.parent_and_name() {
        let filter = AttributeFilter::Named(vec![DEFAULT_ACL.to_owned()]);
        above = Permissions::of(&client.at(Ino::ROOT).stat(&parent, filter).await?);
    }
    let kind = NewEntry::Directory;
    Ok(above.for_new(kind, NewMode::create(kind, USUAL_UMASK)))
}

/// Returns `options` for the creation of a directory that goes away with its last object.
///
/// # Errors
/// Any error of reaching the masters ([`Error`]).
pub async fn implicit(client: &Client, mut options: ChangeOptions) -> Result<ChangeOptions, Error> {
    // A client learns the feature level with its session.
    client.state.masters.session().await?;
    if client.is_upgraded() {
        options.attributes.changes.push(crate::AttributeChange::Implicit);
    }
    Ok(options)
}

/// Returns `options` for an update that removes or replaces the marker of a directory. The trash then gets an empty copy of the
/// directory, unless the client bypasses it.
///
/// # Errors
/// Any error of reaching the masters ([`Error`]).
pub async fn undoable(client: &Client, mut options: ChangeOptions) -> Result<ChangeOptions, Error> {
    client.state.masters.session().await?;
    if client.is_upgraded() && !client.state.config.bypasses_trash {
        options.attributes.changes.push(crate::AttributeChange::Undoable);
    }
    Ok(options)
}

/// Returns the filter for what decides whether an empty directory may be removed.
#[must_use]
pub fn directory_filter() -> AttributeFilter {
    let fields = [Computed::Revision, Computed::DirectoryUse];
    AttributeFilter::computed(&fields, [DIRECTORY_MARKER, ACCESS_ACL, DEFAULT_ACL])
}

/// Removes `directory` unless it is in use, and returns whether it did.
async fn remove_if_unused(client: &Client, directory: &FsPath, mut options: ChangeOptions) -> Result<bool, Error> {
    let names = client.at(Ino::ROOT).no_symlinks();
    let found = names.stat(directory, directory_filter()).await?;
    if !found.entry.is_directory()
        || found.entry.children > 0
        || found.directory_use != DirectoryUse::Implicit
        || found.attribute(DIRECTORY_MARKER).is_some()
        || client.quota(directory).await?.own.limits != QuotaLimits::default()
        || Permissions::of(&found) != permissions_if_recreated(client, directory).await?
    {
        return Ok(false);
    }
    // By now the directory may have a marker or a quota, or a file may have its name.
    options.precondition = Some(Precondition::Inode(found.entry.ino));
    names.delete(directory, options.if_unchanged(&found)).await?;
    Ok(true)
}

/// Moves the file `found` from the path `from` to `to`, without following a symlink.
///
/// # Errors
/// As [`crate::At::move_over`]. [`ErrorCode::PreconditionFailed`] if something else is at `from` by now.
pub async fn move_file(
    client: &Client,
    found: &Metadata,
    from: &FsPath,
    to: &FsPath,
    replace: bool,
) -> Result<(), Error> {
    let rename = EditAction::Rename {
        from_base: Ino::ROOT,
        from: from.clone(),
        replace,
    };
    let check = (from, EditAction::Update, Precondition::Inode(found.entry.ino).into());
    let rename = (to, rename, ChangeOptions::default());
    edit_together(client, [check, rename]).await
}

/// Applies each action at its path, all or none, without following a symlink.
///
/// # Errors
/// The error of the first action that fails, and any error of reaching the masters ([`Error`]).
pub async fn edit_together<'a>(
    client: &Client,
    edits: impl IntoIterator<Item = (&'a FsPath, EditAction, ChangeOptions)>,
) -> Result<(), Error> {
    let times = MutationTimes {
        now: FileTime::from_ms(gabion_protocol::process::wall_ms()),
        modified: None,
        accessed: None,
    };
    let mutations = Vec::from_iter(edits.into_iter().map(|(path, action, mut options)| {
        options.no_symlinks = true;
        let edit = Edit::new(Ino::ROOT, path.clone(), action, options);
        Mutation { edit, times }
    }));
    client.mutate(mutations).await.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_has_a_path_of_its_own_in_its_bucket_or_none() {
        let root = FsPath::parse("/s3/b").unwrap();
        assert_eq!(path_of(&root, "a/.. /%2F\\é").unwrap().as_str(), "/s3/b/a/.. /%2F\\é");
        assert_eq!(path_of(&FsPath::root(), "a/").unwrap().as_str(), "/a");
        let long = "n".repeat(256);
        for key in [
            "",
            "/",
            "/a",
            "a//b",
            "a//",
            ".",
            "../c/a",
            "a/..",
            ".snapshot/s",
            "a\0",
            &long,
        ] {
            assert_eq!(
                path_of(&root, key).unwrap_err().code(),
                ErrorCode::InvalidArgument,
                "{key}"
            );
        }
    }
}
