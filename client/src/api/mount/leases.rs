//! Lookups and listings that need no query while their directories are leased. `docs/design/leases.md` explains the protocol.

use std::sync::Arc;

use gabion_protocol::limits::LIST_PAGE_MAX;
use gabion_protocol::messages::master::{
    AttributeFilter, Computed, Metadata, MetadataPage, MetadataQuery, MetadataRead, Query, QueryFields, Response,
};
use gabion_protocol::{ErrorCode, FsPath, Ino, WireError};

use crate::base::error::{Context as _, unexpected_from_master};
use crate::connections::masters::Masters;
use crate::{Client, Error};

/// Answers as [`crate::At`] does with [`AttributeFilter::for_stat`]. Every answer is as current as one from the leader, except for
/// the totals of a directory, and for the number and health of a file's chunks.
///
/// A client and its siblings share their leases. They have some only while [`crate::Channel::run`] runs.
#[derive(Debug, Clone)]
pub struct Leases {
    masters: Arc<Masters>,
}

impl Client {
    /// Returns the leases of this client.
    #[doc(hidden)]
    #[must_use]
    pub fn leases(&self) -> Leases {
        Leases {
            masters: Arc::clone(&self.state.masters),
        }
    }
}

#[allow(clippy::missing_errors_doc, reason = "the type's documentation covers all calls")]
impl Leases {
    /// Returns the metadata of `ino` if a lease covers it.
    #[must_use]
    pub fn known(&self, ino: Ino) -> Option<Metadata> {
        self.masters.leases.read(|known| known.inode(ino))
    }

    /// Returns at most `limit` entries of `directory` after the name `after`, if a lease covers any.
    #[must_use]
    pub fn known_page(&self, directory: Ino, after: Option<&str>, limit: usize) -> Option<MetadataPage> {
        self.masters.leases.lookups.record_use();
        self.masters.leases.read(|known| known.page(directory, after, limit))
    }

    /// Does what [`crate::At::stat`] does.
    pub async fn stat(&self, base: Ino, path: &FsPath) -> Result<Metadata, Error> {
        self.masters.leases.lookups.record_use();
        let known = match path.name() {
            None => self.known(base).map(Some),
            Some(name) if path.names().count() == 1 && !path.is_in_snapshot() => self.look_up(base, name).await?,
            Some(_) => None,
        };
        let found = match known {
            Some(known) => known,
            None => self
                .ask(base, path, MetadataRead::Stat)
                .await
                .context(|| format!("cannot stat {path}"))?
                .entries
                .pop(),
        };
        found.ok_or_else(|| Error::new(ErrorCode::NotFound, "no such file or directory"))
    }

    /// Returns what the lease on `directory` says about `name`, after reading its next page if that is worth it.
    async fn look_up(&self, directory: Ino, name: &str) -> Result<Option<Option<Metadata>>, Error> {
        let cache = &self.masters.leases;
        if let Some(known) = cache.read(|known| known.entry(directory, name)) {
            return Ok(Some(known));
        }
        let Some(after) = cache.read(|known| known.page_after_miss(directory, name)) else {
            return Ok(None);
        };
        match self
            .list(directory, &FsPath::root(), after.as_deref(), LIST_PAGE_MAX as u32)
            .await
        {
            // Another mount's stalled queue can refuse a listing, and still allow the lookup.
            Err(error) if error.code() != ErrorCode::NoSpace => Err(error),
            Ok(_) | Err(_) => Ok(cache.read(|known| known.entry(directory, name))),
        }
    }

    /// Does what [`crate::At::list`] does.
    pub async fn list(&self, base: Ino, path: &FsPath, after: Option<&str>, limit: u32) -> Result<MetadataPage, Error> {
        self.masters.leases.lookups.record_use();
        if path.is_root()
            && let Some(page) = self.known_page(base, after, limit as usize)
        {
            return Ok(page);
        }
        let after = after.map(str::to_owned);
        self.ask(base, path, MetadataRead::List { after, limit })
            .await
            .context(|| format!("cannot list {path}"))
    }

    /// Asks the leader, and keeps the part of the answer that it has leased.
    async fn ask(&self, base: Ino, path: &FsPath, read: MetadataRead) -> Result<MetadataPage, WireError> {
        let filter = match read {
            MetadataRead::List { .. } => AttributeFilter::for_stat().and(Computed::Complete),
            _ => AttributeFilter::for_stat(),
        };
        let query = MetadataQuery {
            base,
            path: path.clone(),
            filter,
            no_symlinks: false,
            read,
        };
        let cursor = self.masters.leases.cursor();
        let fields = QueryFields::default().lease(cursor.map(|cursor| cursor.subscription));
        match (
            self.masters.query_with(Query::Metadata(query.clone()), fields).await?,
            cursor,
        ) {
            (Response::Leased(leased), Some(cursor)) => {
                self.masters.leases.fill(cursor, &query, &leased);
                Ok(leased.page)
            }
            (Response::MetadataPage(page), _) => Ok(page),
            (Response::Metadata(found), _) => Ok(MetadataPage {
                entries: vec![*found],
                more: false,
            }),
            _ => Err(unexpected_from_master()),
        }
    }
}
