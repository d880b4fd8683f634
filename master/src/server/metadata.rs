//! Queries that are answered with entries together with their versions and attributes.

use gabion_protocol::error::WireError;
use gabion_protocol::keys::Identity;
use gabion_protocol::limits::{ATTRIBUTE_NAMES_MAX, LIST_PAGE_MAX};
use gabion_protocol::messages::master::{AttributeFilter, KeyQuery, MetadataQuery, MetadataRead, Response};
use gabion_protocol::path::FsPath;

use super::access::Signer;
use super::query::{PAGE_BYTES_MAX, refused};
use super::shared::{Master, read_many, read_view};
use crate::state::Refusal;
use crate::state::read::{self, key_listing, metadata};
use crate::store::state_db::View;

impl Master {
    /// Answers `query` from `view`.
    ///
    /// # Errors
    /// The refusal.
    pub(super) async fn metadata(
        &self,
        asker: &Identity,
        view: View,
        query: MetadataQuery,
    ) -> Result<Response, WireError> {
        check_filter(&query.filter)?;
        match query.read.clone() {
            MetadataRead::Stat => {
                read_view(
                    view,
                    reading("find", query, |view, query| {
                        let found = metadata::stat(view, query.base, &query.path, &query.filter)?;
                        Ok(Response::Metadata(Box::new(found)))
                    }),
                )
                .await
            }
            MetadataRead::List { after, limit } => {
                read_many(
                    view,
                    reading("list", query, move |view, query| {
                        let path = read::absolute(view, query.base, &query.path)?;
                        metadata::list(view, &path, after.as_deref(), (limit, PAGE_BYTES_MAX), &query.filter)
                            .map(Response::MetadataPage)
                    }),
                )
                .await
            }
            MetadataRead::Open { session } => {
                let (keys, asker, fleet) = (self.keys.clone(), asker.clone(), self.fleet_now());
                let find = reading("read", query, |view, query| {
                    let opened = read::open(view, Some(query.base), &query.path)?;
                    match metadata::of_place(view, &opened.name, &opened.place, &query.filter)? {
                        found if found.entry.is_file() => Ok((opened, Box::new(found))),
                        _ => Err(Refusal::IsDirectory {
                            path: query.path.clone(),
                        }
                        .into()),
                    }
                });
                read_view(view, move |view| {
                    let (read::Opened { place, handle, .. }, metadata) = find(view)?;
                    let mut signer = Signer::new(&keys, view, &asker, session)?;
                    let located = signer.locate(metadata.entry.clone(), place.at, (0, u32::MAX), &fleet)?;
                    Ok(Response::Opened {
                        metadata,
                        located,
                        handle,
                    })
                })
                .await
            }
        }
    }
}

/// Returns a page of the keys below `path`, or the refusal.
pub(super) async fn list_keys(view: View, path: FsPath, query: KeyQuery) -> Result<Response, WireError> {
    check_filter(&query.attributes)?;
    let budget = key_listing::Budget {
        // Enough for a full page of files that each have a directory or two to themselves.
        names: 4 * LIST_PAGE_MAX,
        bytes: PAGE_BYTES_MAX,
    };
    read_many(view, move |view| {
        let page = key_listing::list(view, &path, &query, budget);
        page.map(Response::Keys)
            .map_err(|error| refused(&format!("cannot list {path}"), error))
    })
    .await
}

/// Returns a function that checks `query` and has `read` answer it. A refusal says that the masters cannot `verb` its path.
fn reading<T>(
    verb: &'static str,
    query: MetadataQuery,
    read: impl Fn(&View, &MetadataQuery) -> Result<T, read::ReadError>,
) -> impl Fn(&View) -> Result<T, WireError> {
    move |view| {
        let found = metadata::check_symlinks(view, &query).and_then(|()| read(view, &query));
        found.map_err(|error| refused(&format!("cannot {verb} {}", query.path), error))
    }
}

/// Refuses a filter with too many names: each is compared with each attribute of each entry.
pub(super) fn check_filter(filter: &AttributeFilter) -> Result<(), WireError> {
    match filter {
        AttributeFilter::Named(names) if names.len() > ATTRIBUTE_NAMES_MAX => {
            let (asked, limit) = (names.len() as u64, ATTRIBUTE_NAMES_MAX as u64);
            Err(Refusal::TooMany { asked, limit }.to_wire("cannot read so many attributes by their names"))
        }
        _ => Ok(()),
    }
}
