//! Translates the queries that [`Query::Metadata`] has replaced, and their answers.

use crate::ids::Ino;
use crate::messages::master::{AttributeFilter, Call, Entry, MetadataQuery, MetadataRead, Page, Query, Response};

/// Replaces such a query in `call` with today's. Returns the function that gives the answer the form that the sender expects.
pub fn upgrade(call: &mut Call) -> fn(Response) -> Response {
    let Call::Query { query, fields, .. } = call else {
        return std::convert::identity;
    };
    let (path, filter, read, answer): (_, _, _, fn(_) -> _) = match query {
        Query::Stat { path } => (path, AttributeFilter::entry_only(), MetadataRead::Stat, entries),
        Query::Attributes { path } => (path, AttributeFilter::All, MetadataRead::Stat, attributes),
        Query::List { path, after, limit } => {
            let (after, limit) = (after.take(), *limit);
            (
                path,
                AttributeFilter::entry_only(),
                MetadataRead::List { after, limit },
                entries,
            )
        }
        _ => return std::convert::identity,
    };
    *query = Query::Metadata(MetadataQuery {
        base: fields.base.take().unwrap_or(Ino::ROOT),
        path: path.clone(),
        filter,
        no_symlinks: false,
        read,
    });
    // These queries have never granted leases.
    fields.lease = None;
    answer
}

/// Returns whether a master of 0.4.0 may have given `entry` another time than [`Query::Stat`] and [`Query::List`] do. It ignores
/// [`AttributeFilter::entry_only`], and says when the entries of a directory last changed. The client then repeats the older query.
#[must_use]
pub fn may_differ(entry: &Entry) -> bool {
    entry.is_directory()
}

fn entries(answer: Response) -> Response {
    match answer {
        Response::Metadata(found) => Response::Entry(found.entry),
        Response::MetadataPage(page) => Response::Page(Page::from(page)),
        other => other,
    }
}

fn attributes(answer: Response) -> Response {
    match answer {
        Response::Metadata(found) => Response::Attributes(found.attributes),
        other => other,
    }
}
