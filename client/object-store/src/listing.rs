//! Lists objects, a page of keys at a time.

use futures_util::{Stream, stream};
use gabion_client::{Client, FsPath, KeyQuery, objects};
use object_store::list::{PaginatedListOptions, PaginatedListResult};
use object_store::path::{DELIMITER, Path};
use object_store::{Extensions, ListResult, Result};

use crate::convert;

/// Returns the query for all objects below `directory`, or for all of the store.
pub(crate) fn below(directory: Option<&Path>) -> KeyQuery {
    let directory = directory.filter(|directory| !directory.is_root());
    KeyQuery {
        prefix: directory.map_or_else(String::new, |directory| format!("{directory}{DELIMITER}")),
        attributes: convert::etag_filter(),
        ..KeyQuery::default()
    }
}

/// Returns the query for one page. Fails for a delimiter other than the slash.
pub(crate) fn paginated(prefix: Option<&str>, options: PaginatedListOptions) -> Result<KeyQuery> {
    if options
        .delimiter
        .as_ref()
        .is_some_and(|delimiter| delimiter != DELIMITER)
    {
        return Err(convert::not_supported("Gabion supports only `/` as a delimiter"));
    }
    Ok(KeyQuery {
        prefix: prefix.unwrap_or_default().to_owned(),
        after: options.page_token.or(options.offset),
        is_recursive: options.delimiter.is_none(),
        limit: options
            .max_keys
            .and_then(|most| most.try_into().ok())
            .unwrap_or(u32::MAX),
        ..below(None)
    })
}

/// Returns a list without objects.
pub(crate) fn empty() -> ListResult {
    ListResult {
        common_prefixes: Vec::new(),
        objects: Vec::new(),
        extensions: Extensions::new(),
    }
}

/// Returns the first page of `query` in the directory `root`. Fails for a file whose name has a control character, which
/// a [`Path`] cannot hold: to leave it out would let a query run on a part of its data unnoticed.
pub(crate) async fn page(client: &Client, root: &FsPath, query: KeyQuery) -> Result<PaginatedListResult> {
    let prefix = Path::from(query.prefix.as_str());
    let page = client.list_keys(root, query).await;
    let page = page.map_err(|error| convert::error(&prefix, error))?;
    let mut result = empty();
    for listed in page.keys {
        let is_listed = objects::is_listed(client, root, &listed.key, listed.metadata.as_ref(), None).await;
        if !is_listed.map_err(|error| convert::error(&prefix, error))? {
            continue;
        }
        let location = Path::parse(listed.key)?;
        match listed.metadata {
            Some(file) => result.objects.push(convert::object_meta(location, &file)),
            None => result.common_prefixes.push(location),
        }
    }
    Ok(PaginatedListResult {
        result,
        page_token: page.next,
    })
}

/// Returns all pages of `query`. Each is fetched when it is asked for.
pub(crate) fn pages(client: Client, root: FsPath, query: KeyQuery) -> impl Stream<Item = Result<ListResult>> {
    stream::try_unfold(Some((client, root, query)), |next| async move {
        let Some((client, root, query)) = next else {
            return Ok(None);
        };
        let PaginatedListResult {
            result,
            page_token: after,
        } = page(&client, &root, query.clone()).await?;
        let next = after.is_some().then_some((client, root, KeyQuery { after, ..query }));
        Ok(Some((result, next)))
    })
}
