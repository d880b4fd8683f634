//! Reads: from the leader's current state, or, if the client accepts stale data, from the state that this master has.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use gabion_protocol::error::{ErrorCode, WireError};
use gabion_protocol::ids::{Ino, MasterId, ServerId, SessionId};
use gabion_protocol::keys::{Identity, unhex};
use gabion_protocol::limits::MESSAGE_BYTES_MAX;
use gabion_protocol::messages::encode;
use gabion_protocol::messages::master::{Freshness, MasterInfo, Page, Query, QueryOptions, Response, Status};
use gabion_protocol::path::FsPath;

use super::access::{FleetAtTime, Signer};
use super::memory::replica_counts::ReplicaCounts;
use super::open_files::OpenPart;
use super::shared::{Master, read_many, read_view, read_with};
use crate::plan::search::REPLICATIONS_MAX;
use crate::raft::{MasterNode, Metrics};
use crate::state::key::Body;
use crate::state::read::{self, ReadError};
use crate::state::repair;
use crate::store::state_db::View;

/// How long a request waits for a new count of replicas before it takes the previous one.
const COUNT_WAIT: Duration = Duration::from_secs(2);

/// Most bytes of entries in one page: a thousand long names would not fit one message.
pub(super) const PAGE_BYTES_MAX: usize = MESSAGE_BYTES_MAX / 4 * 3;

/// Begins the error message of a query that names a file by its inode: the client knows the file by a path, and adds that.
const CANNOT_ASK: &str = "cannot find the file";

/// The fields of [`Query::Locate`], and the base inode of its options.
struct Place {
    /// The inode that the path begins at; the root if `None`.
    base: Option<Ino>,
    path: FsPath,
    ino: Option<Ino>,
    offset: u64,
    limit: u32,
    session: SessionId,
}

impl Master {
    /// Answers `query`. An open file is found also after its name is gone.
    ///
    /// # Errors
    /// The refusal, or a redirect to the leader.
    pub(super) async fn query(
        &self,
        asker: &Identity,
        query: Query,
        freshness: Freshness,
    ) -> Result<Response, WireError> {
        let open = OpenPart::of(&query, freshness, true);
        match (self.answer(asker, query, freshness).await, open) {
            (Err(error), Some(part)) => self.locate_open(asker, part, error).await.map(Response::Located),
            (answer, _) => answer,
        }
    }

    async fn answer(&self, asker: &Identity, query: Query, freshness: Freshness) -> Result<Response, WireError> {
        if let Query::StateHash { index } = query {
            // The hash is that of this master's own state, whichever master leads.
            return self.state_hash(index).await;
        }
        let view = self.view_for(freshness).await?;
        Ok(match self.read(asker, view, None, query).await? {
            Response::LocatedFile { located, .. } => Response::Located(located),
            answer => answer,
        })
    }

    /// Answers a query that has options. With a `base`, its path begins at that inode instead of the root. An open
    /// file is found also after its name is gone.
    ///
    /// # Errors
    /// As [`Self::query`]; [`ErrorCode::InvalidArgument`] for a base inode with a query that has no path.
    pub(super) async fn query_with_options(
        &self,
        asker: &Identity,
        query: Query,
        freshness: Freshness,
        QueryOptions { base }: QueryOptions,
    ) -> Result<Response, WireError> {
        let open = OpenPart::of(&query, freshness, base.is_none());
        match (self.answer_with_options(asker, query, freshness, base).await, open) {
            (Err(error), Some(part)) => {
                let handle = part.handle();
                let located = self.locate_open(asker, part, error).await?;
                Ok(Response::LocatedFile { located, handle })
            }
            (answer, _) => answer,
        }
    }

    async fn answer_with_options(
        &self,
        asker: &Identity,
        query: Query,
        freshness: Freshness,
        base: Option<Ino>,
    ) -> Result<Response, WireError> {
        if base.is_none() && matches!(query, Query::StateHash { .. }) {
            return self.answer(asker, query, freshness).await;
        }
        let view = self.view_for(freshness).await?;
        match (query, base) {
            (Query::Stat { path }, Some(ino)) if path.is_root() => {
                read_view(view, move |view| {
                    let found = read::stat_inode(view, ino);
                    found.map(Response::Entry).map_err(|error| refused(CANNOT_ASK, error))
                })
                .await
            }
            (query, Some(ino)) if !matches!(query, Query::Locate { .. }) => {
                let (view, query) = from_root(view, ino, query).await?;
                self.read(asker, view, None, query).await
            }
            (query, base) => self.read(asker, view, base, query).await,
        }
    }

    /// Returns the rows to read: of the leader with every acknowledged command, or those that this master has.
    async fn view_for(&self, freshness: Freshness) -> Result<View, WireError> {
        match freshness {
            Freshness::Linearizable => self.view().await,
            Freshness::Stale => Ok(self.raft.stale_view().await),
        }
    }

    /// Answers `query` from `view`. `base` is the inode at which the path of [`Query::Locate`] begins, if not at the root.
    async fn read(&self, asker: &Identity, view: View, base: Option<Ino>, query: Query) -> Result<Response, WireError> {
        match query {
            Query::Stat { path } => {
                let entry = find("find", path, view, |view, path| read::stat(view, path));
                entry.await.map(Response::Entry)
            }
            Query::List { path, after, limit } => {
                read_many(view, move |view| {
                    let page = read::list(view, &path, after.as_deref(), limit);
                    page.map(|page| Response::Page(fitting(page)))
                        .map_err(|error| refused(&format!("cannot list {path}"), error))
                })
                .await
            }
            Query::Locate {
                path,
                ino,
                offset,
                limit,
                session,
            } => {
                let place = Place {
                    base,
                    path,
                    ino,
                    offset,
                    limit,
                    session,
                };
                self.locate(asker, view, place).await
            }
            Query::Chunk { chunk } => {
                read_view(view, move |view| match read::chunk(view, chunk)? {
                    Some(row) => Ok(Response::Chunk(read::chunk_info(chunk, &row))),
                    None => Err(WireError::new(ErrorCode::NotFound, format!("no chunk {chunk}"))),
                })
                .await
            }
            Query::Metadata(query) => self.metadata(asker, view, query).await,
            Query::Keys { path, keys } => super::metadata::list_keys(view, path, keys).await,
            Query::Status => self.status(view).await,
            Query::StateHash { index } => self.state_hash(index).await,
            Query::Trash { after, limit } => {
                read_many(view, move |view| {
                    let mut page = read::trash(view, after, limit)?;
                    page.more |= cut(&mut page.entries);
                    Ok(Response::Trash(page))
                })
                .await
            }
            Query::Trashed { what } => {
                read_view(view, move |view| {
                    let found = read::trashed(view, &what);
                    found
                        .map(Response::TrashEntry)
                        .map_err(|error| refused(&format!("cannot find {what} in the trash"), error))
                })
                .await
            }
            Query::Attributes { path } => {
                let found = find("find", path, view, |view, path| read::attributes(view, path));
                found.await.map(Response::Attributes)
            }
            Query::Resolve { path } => {
                let (path, entry) = find("find", path, view, |view, path| read::follow(view, path)).await?;
                Ok(Response::Resolved { path, entry })
            }
            Query::Place { path } => {
                let (path, taken) = find("find", path, view, |view, path| read::place(view, path)).await?;
                Ok(Response::Place { path, taken })
            }
            Query::Servers => self.server_states(view).await,
            Query::ServerPlan { server } => self.server_plan(view, server).await,
            Query::Snapshots { path, after, limit } => {
                read_many(view, move |view| {
                    let page = read::snapshots(view, path.as_ref(), after.as_ref(), limit);
                    let mut page = page.map_err(|error| refused("cannot list snapshots", error))?;
                    page.more |= cut(&mut page.snapshots);
                    Ok(Response::Snapshots(page))
                })
                .await
            }
            Query::Quota { path } => {
                let quota = find("get the quota of", path, view, |view, path| read::quota(view, path));
                quota.await.map(Response::Quota)
            }
            Query::Troubled { trouble, after } => self.troubled(view, trouble, after).await,
            Query::Merges => self.merges(view).await,
            Query::BalancePlan => self.balance_plan(view).await,
            Query::Reclaimable => self.reclaimable(view).await,
            Query::Repairs => {
                read_many(view, |view| {
                    let copying = repair::replications(view, REPLICATIONS_MAX)?.len() as u64;
                    Ok(Response::Repairs { copying })
                })
                .await
            }
        }
    }

    /// Returns where the bytes of a file are, with the handle by which it can be asked for again.
    async fn locate(&self, asker: &Identity, view: View, place: Place) -> Result<Response, WireError> {
        let (keys, asker, fleet) = (self.keys.clone(), asker.clone(), self.fleet_now());
        read_view(view, move |view| {
            let cannot = match place.base {
                None => format!("cannot read {}", place.path),
                Some(_) => CANNOT_ASK.to_owned(),
            };
            let opened = read::open(view, place.base, &place.path).map_err(|error| refused(&cannot, error))?;
            let (found, handle) = (opened.place, opened.handle);
            let (ino, at) = (found.ino, found.at);
            if place.ino.is_some_and(|expected| expected != ino) {
                let error = WireError::new(ErrorCode::Conflict, format!("{cannot}: it was replaced meanwhile"));
                return Err(error.help("begin again with the new file"));
            }
            if !matches!(found.inode.body, Body::File(_)) {
                return Err(WireError::new(
                    ErrorCode::IsDirectory,
                    format!("{cannot}: it is a directory"),
                ));
            }
            let entry = read::entry_at(view, &opened.name, ino, &found.inode, at)?;
            let mut signer = Signer::new(&keys, view, &asker, place.session)?;
            let located = signer.locate(entry, at, (place.offset, place.limit), &fleet)?;
            Ok(Response::LocatedFile { located, handle })
        })
        .await
    }

    /// Returns state time for a new session, the cluster's defaults, and the masters' addresses. Only the leader
    /// answers: a master that lags could name a time so old that the session is refused.
    pub(super) async fn open_session(&self) -> Result<Response, WireError> {
        let view = self.view().await?;
        Ok(Response::Session {
            now: read::now(&view)?,
            defaults: self.defaults(&view)?,
            masters: self.members(),
        })
    }

    /// Returns the address of the chunkserver `id` and a ticket to connect to it.
    pub(super) async fn access(&self, asker: &Identity, id: ServerId) -> Result<Response, WireError> {
        let (keys, asker) = (self.keys.clone(), asker.clone());
        let found = self.read_stale(move |view| {
            let now = read::now(view)?;
            let row = read::server(view, id)?;
            Ok(row.map(|server| keys.access(id, &server, &asker, now)))
        });
        match found.await? {
            Some(access) => Ok(Response::Access(access)),
            // This master may lag behind the registration.
            None if self.epoch().is_none() => Err(self.not_leader()),
            None => Err(WireError::new(ErrorCode::NotFound, format!("no chunkserver c{id}"))),
        }
    }

    /// Returns the hash of this master's state at the log index `index`, if it is known, and how far the log is applied.
    async fn state_hash(&self, index: u64) -> Result<Response, WireError> {
        Ok(Response::StateHash {
            hash: self.raft.state_hashes().get(&index).and_then(|hash| unhex(hash)),
            // The metrics may lag behind what is applied.
            applied: self.raft.stale_view().await.applied_index()?,
        })
    }

    /// Returns the numbers of chunks by their replicas, which may be a little older than `view`.
    async fn replica_counts(&self, view: View, fleet: &FleetAtTime) -> Arc<ReplicaCounts> {
        let counter = &self.memory.replica_counts;
        counter.count(view, &fleet.fleet, fleet.now, COUNT_WAIT).await
    }

    /// Returns how many bytes of removed data can still be reclaimed.
    async fn reclaimable(&self, view: View) -> Result<Response, WireError> {
        let counts = self.replica_counts(view, &self.fleet_now()).await;
        Ok(Response::Reclaimable {
            bytes: counts.reclaimable,
        })
    }

    /// Returns the status of the cluster.
    async fn status(&self, view: View) -> Result<Response, WireError> {
        let fleet = self.fleet_now();
        let counts = self.replica_counts(view, &fleet).await;
        Ok(Response::Status(Box::new(self.status_with(counts, fleet).await?)))
    }

    /// Returns the status of the cluster with these counts of its chunks and these heartbeats.
    pub(super) async fn status_with(
        &self,
        counts: Arc<ReplicaCounts>,
        fleet: FleetAtTime,
    ) -> Result<Status, WireError> {
        let metrics = self.raft.metrics();
        let leader = self.recent_leader().map(|(id, _)| MasterId(id));
        let (id, cluster) = (self.id, self.keys.cluster);
        self.read_stale(move |view| {
            let totals = read::totals(view)?;
            let servers = read::servers(view)?.into_iter();
            let servers = servers.map(|(server, row)| fleet.server_info(server, row));
            Ok(Status {
                cluster,
                answered_by: id,
                leader,
                term: metrics.term,
                last_log: metrics.last_log,
                applied: metrics.applied,
                snapshot: (metrics.snapshot > 0).then_some(metrics.snapshot),
                now: read::now(view)?,
                level: read::level(view)?,
                masters: masters(&metrics),
                servers: servers.collect(),
                files: totals.files,
                directories: totals.directories,
                bytes: totals.bytes,
                copies: counts.replicas.clone(),
                under_replicated: counts.under_replicated,
                damaged: counts.damaged,
            })
        })
        .await
    }
}

/// Replaces the path of `query`, which begins at the inode `base`, by one from the root. Returns the same view with
/// it, so that the query is answered from the rows that the path was resolved in.
async fn from_root(mut view: View, base: Ino, mut query: Query) -> Result<(View, Query), WireError> {
    let Some(path) = path_of(&mut query) else {
        let message = format!("{CANNOT_ASK}: this query has no path that could begin at inode {base}");
        return Err(WireError::new(ErrorCode::InvalidArgument, message));
    };
    let below = path.clone();
    let absolute = move |view: &View| {
        let path = read::absolute(view, base, &below);
        path.map_err(|error| refused(CANNOT_ASK, error))
    };
    let (view, found) = match view.in_memory(&absolute) {
        Some(found) => (view, found),
        None => read_with(view, absolute).await?,
    };
    *path = found?;
    Ok((view, query))
}

/// Returns the path that `query` is about, if it has one.
fn path_of(query: &mut Query) -> Option<&mut FsPath> {
    match query {
        Query::Stat { path }
        | Query::List { path, .. }
        | Query::Keys { path, .. }
        | Query::Locate { path, .. }
        | Query::Attributes { path }
        | Query::Snapshots { path: Some(path), .. }
        | Query::Quota { path }
        | Query::Resolve { path }
        | Query::Place { path } => Some(path),
        _ => None,
    }
}

/// Returns as many entries of `page` as fit one message; the client asks for the rest.
fn fitting(mut page: Page) -> Page {
    page.more |= cut(&mut page.entries);
    page
}

/// Removes the entries at the end that would not fit one message, and returns whether there were any.
fn cut<T: serde::Serialize>(entries: &mut Vec<T>) -> bool {
    let mut bytes = 0;
    let fit = entries.iter().take_while(|entry| {
        bytes += encode(*entry).len();
        bytes <= PAGE_BYTES_MAX
    });
    let fit = fit.count();
    let is_cut = fit < entries.len();
    entries.truncate(fit);
    is_cut
}

/// Returns all masters, voters first, with the index up to which their logs match the leader's.
fn masters(metrics: &Metrics) -> Vec<MasterInfo> {
    let info = |voter| {
        move |(id, node): (&u64, &MasterNode)| MasterInfo {
            id: MasterId(*id),
            raft_address: node.raft_address.clone(),
            client_address: node.client_address.clone(),
            voter,
            matched: if *id == metrics.id {
                Some(metrics.last_log)
            } else {
                metrics.matched.get(id).copied()
            },
        }
    };
    let voters = metrics.voters.iter().map(info(true));
    voters.chain(metrics.learners.iter().map(info(false))).collect()
}

/// Reads `what` from a few rows. The message of a refusal says that the masters cannot `verb` it.
async fn find<W: Display + Send + 'static, T: Send + 'static>(
    verb: &'static str,
    what: W,
    view: View,
    read: fn(&View, &W) -> Result<T, ReadError>,
) -> Result<T, WireError> {
    read_view(view, move |view| {
        read(view, &what).map_err(|error| refused(&format!("cannot {verb} {what}"), error))
    })
    .await
}

/// Turns an error of a read into one for the client. The message of a refusal begins with `cannot`.
pub(super) fn refused(cannot: &str, error: ReadError) -> WireError {
    match error {
        ReadError::Refused(refusal) => refusal.to_wire(cannot),
        ReadError::Rows(error) => error.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use gabion_protocol::limits::{LIST_PAGE_MAX, NAME_BYTES_MAX};
    use gabion_protocol::messages::master::{Entry, EntryKind};

    #[test]
    fn a_page_of_the_longest_names_fits_a_message() {
        let entry = Entry {
            name: "x".repeat(NAME_BYTES_MAX),
            ino: Ino(u64::MAX),
            kind: EntryKind::File,
            length: u64::MAX,
            crc: u32::MAX,
            replicas: 3,
            chunk_bytes: u64::MAX,
            children: u64::MAX,
            mode: u32::MAX,
            modified_ms: i64::MIN,
            degraded: true,
        };
        let page = |entries| Page {
            entries: vec![entry.clone(); entries],
            more: false,
        };
        let whole = page(LIST_PAGE_MAX);
        assert!(encode(&Ok::<_, WireError>(Response::Page(whole.clone()))).len() > MESSAGE_BYTES_MAX);
        let cut = fitting(whole);
        assert!(cut.more && cut.entries.len() > 100);
        assert!(encode(&Ok::<_, WireError>(Response::Page(cut))).len() <= MESSAGE_BYTES_MAX);
        assert_eq!(fitting(page(3)), page(3));
    }
}
