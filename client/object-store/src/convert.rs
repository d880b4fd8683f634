//! Translates attributes, metadata and errors between Gabion and `object_store`.

use chrono::DateTime;
use gabion_client::objects::{self, HEADER_PREFIX, TAGS, USER_PREFIX};
use gabion_client::{AttributeChange, AttributeFilter, ChangeOptions, ErrorCode, Metadata};
use object_store::path::Path;
use object_store::{Attribute, Attributes, Error, Extensions, ObjectMeta, PutResult, Result, TagSet};

/// The attributes that S3 has as headers.
static HEADERS: [(Attribute, &str); 6] = [
    (Attribute::CacheControl, "cache-control"),
    (Attribute::ContentDisposition, "content-disposition"),
    (Attribute::ContentEncoding, "content-encoding"),
    (Attribute::ContentLanguage, "content-language"),
    (Attribute::ContentType, "content-type"),
    (Attribute::StorageClass, "x-amz-storage-class"),
];

/// Returns the options of a commit that stores `attributes` and `tags`. Fails for an attribute that a later release of
/// `object_store` has added, as the trait demands.
pub(crate) fn storing(attributes: &Attributes, tags: &TagSet) -> Result<ChangeOptions> {
    let mut extended = Vec::new();
    for (attribute, value) in attributes {
        let name = match (attribute, HEADERS.iter().find(|(known, _)| known == attribute)) {
            (Attribute::Metadata(name), _) => format!("{USER_PREFIX}{name}"),
            (_, Some((_, header))) => format!("{HEADER_PREFIX}{header}"),
            (_, None) => {
                return Err(not_supported(format!(
                    "Gabion does not support the attribute {attribute:?}"
                )));
            }
        };
        extended.push((name, value.as_bytes().to_vec()));
    }
    if !tags.is_empty() {
        extended.push((TAGS.to_owned(), tags.encoded().into()));
    }
    Ok(setting(extended))
}

/// Returns the options of a commit that gives a copy the attributes and tags of `source`. ETag, checksums and the
/// ACL stay behind.
pub(crate) fn copying(source: Metadata) -> ChangeOptions {
    let mut extended = source.attributes.extended;
    extended.retain(|(name, _)| name == TAGS || name.starts_with(HEADER_PREFIX) || name.starts_with(USER_PREFIX));
    setting(extended)
}

/// Returns the options of a commit that follows no symlink, and sets the attributes `extended`.
pub(crate) fn setting(extended: Vec<(String, Vec<u8>)>) -> ChangeOptions {
    let mut options = ChangeOptions {
        no_symlinks: true,
        ..ChangeOptions::default()
    };
    let changes = extended
        .into_iter()
        .map(|(name, value)| AttributeChange::Set { name, value });
    options.attributes.changes = changes.collect();
    options
}

/// Returns those extended attributes of `file` that `object_store` has a name for.
pub(crate) fn attributes(file: &Metadata) -> Attributes {
    let known = |name: &str| match name.strip_prefix(HEADER_PREFIX) {
        Some(header) => Some(HEADERS.iter().find(|(_, known)| *known == header)?.0.clone()),
        None => Some(Attribute::Metadata(name.strip_prefix(USER_PREFIX)?.to_owned().into())),
    };
    let extended = file.attributes.extended.iter();
    extended
        .filter_map(|(name, value)| Some((known(name)?, String::from_utf8_lossy(value).into_owned())))
        .collect()
}

/// Returns the filter for what [`etag`] needs.
pub(crate) fn etag_filter() -> AttributeFilter {
    AttributeFilter::Named(vec![objects::ETAG.to_owned()])
}

/// Returns the ETag of `file` in quotes, as `object_store`'s S3 client has it from the gateway.
pub(crate) fn etag(file: &Metadata) -> String {
    format!("\"{}\"", objects::etag(file))
}

/// Returns `file` as the object at `location`.
pub(crate) fn object_meta(location: Path, file: &Metadata) -> ObjectMeta {
    ObjectMeta {
        location,
        last_modified: DateTime::from_timestamp_millis(file.entry.modified_ms).unwrap_or_default(),
        size: file.entry.length,
        e_tag: Some(etag(file)),
        version: None,
    }
}

/// Returns the result of the write that made `file`.
pub(crate) fn put_result(file: &Metadata) -> PutResult {
    PutResult {
        e_tag: Some(etag(file)),
        version: None,
        extensions: Extensions::new(),
    }
}

/// Returns the error of a call about `location`. Its source is `error`, for programs that want the details.
pub(crate) fn error(location: &Path, error: gabion_client::Error) -> Error {
    let (path, source) = (location.to_string(), Box::new(error));
    match source.code() {
        ErrorCode::NotFound => Error::NotFound { path, source },
        ErrorCode::Exists => Error::AlreadyExists { path, source },
        ErrorCode::PreconditionFailed => Error::Precondition { path, source },
        ErrorCode::WrongKey | ErrorCode::WrongCluster => Error::Unauthenticated { path, source },
        ErrorCode::WrongRole | ErrorCode::ReadOnly => Error::PermissionDenied { path, source },
        _ => generic(*source),
    }
}

/// Returns the error of looking for an object at `location`: there is none where a directory is, or below a file.
pub(crate) fn lookup_error(location: &Path, failure: gabion_client::Error) -> Error {
    match failure.code() {
        ErrorCode::IsDirectory | ErrorCode::NotDirectory => Error::NotFound {
            path: location.to_string(),
            source: failure.into(),
        },
        _ => error(location, failure),
    }
}

/// Returns an error that `object_store` has no kind for.
pub(crate) fn generic(source: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Error {
    Error::Generic {
        store: "Gabion",
        source: source.into(),
    }
}

/// Returns the error for an option that Gabion does not have.
pub(crate) fn not_supported(why: impl Into<String>) -> Error {
    Error::NotSupported {
        source: why.into().into(),
    }
}
