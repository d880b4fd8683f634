//! Reads: from the leader's current state, or, if the client accepts stale data, from the state that this master has.

use std::sync::Arc;
use std::time::{Duration, Instant};

use gabion_protocol::error::{ErrorCode, WireError};
use gabion_protocol::hello::PeerInfo;
use gabion_protocol::ids::{Ino, MasterId, ServerId};
use gabion_protocol::keys::{Identity, Role, unhex};
use gabion_protocol::limits::{LIST_PAGE_MAX, MESSAGE_BYTES_MAX};
use gabion_protocol::messages::encode_onto;
use gabion_protocol::messages::master::{
    Freshness, MasterInfo, OverviewParts, Query, QueryFields, Response, SnapshotQuery, Status, TrashEntry,
};
use gabion_protocol::path::FsPath;

use super::open_files::FilePart;
use crate::server::leases::barrier::Dependencies;
use crate::server::leases::requests::Grantor;
use crate::server::shared::{Master, defaults, just_beginning, no_such_server, read_few_with, read_many, read_view};
use crate::server::shares::lane::{Refused, micros};
use crate::server::shares::ticket::{Ticket, overloaded};
use crate::server::workers;
use crate::server::workers::health::replica_counts::ReplicaCounts;
use gabion_raft::store::state_db::View;
use gabion_raft::{MasterNode, Metrics};
use gabion_state::access::keys;
use gabion_state::read::{self, ReadError};
use gabion_state::s3_keys;
use gabion_state::write_back::{conflicts, delegations};

/// How long a request waits for a new count of replicas before it takes the previous one.
pub(super) const COUNT_WAIT: Duration = Duration::from_millis(1500);
/// Only operators wait for a count that takes longer than this. A mount asks for the status before it buffers a write.
const QUICK_COUNT: Duration = Duration::from_millis(250);

/// Most bytes of entries in one page: a thousand long names would not fit one message.
pub(super) const PAGE_BYTES_MAX: usize = MESSAGE_BYTES_MAX / 4 * 3;

/// Begins the error message of a query that names a file by its inode: the client knows the file by a path, and adds that.
pub(super) const CANNOT_ASK: &str = "cannot find the file";

/// Answers a query from rows alone. It is boxed, so that what runs it is compiled once and not for each query.
pub(in crate::server) type Read = Box<dyn Fn(&View) -> Result<Response, WireError> + Send>;

impl Master {
    /// Answers `query`. With a base in `fields`, its path begins at that inode instead of the root. An open file is found even after its
    /// name is gone.
    ///
    /// # Errors
    /// The refusal, or a redirect to the leader; [`ErrorCode::InvalidArgument`] for a base inode with a query that has no path.
    pub(super) async fn query(
        &self,
        peer: &PeerInfo,
        query: Query,
        freshness: Freshness,
        fields: QueryFields,
        dependencies: &Dependencies,
    ) -> Result<Response, WireError> {
        if let Query::LocateEach { paths, session } = query {
            return Box::pin(self.locate_each(peer, (paths, session), freshness, fields.base, dependencies)).await;
        }
        // The hash is that of this master's own state, whichever master leads.
        let (is_local, fields) = (matches!(query, Query::StateHash { .. }), &fields);
        self.raft.expect_reads();
        let mut view = match freshness {
            Freshness::Linearizable if !is_local => self.view().await?,
            Freshness::Linearizable | Freshness::Stale => self.raft.stale_view().await,
        };
        if freshness == Freshness::Stale || !conflicts::reads_files(&query) {
            return self.answer(&peer.identity, view, query, freshness, fields, None).await;
        }
        let answer = |mut view: View, query: Query| async move {
            let footprint = self.observe_if_unsettled(&mut view);
            let grantor = fields.lease.and_then(|id| self.grantor(peer.incarnation, id));
            let answered = self
                .answer(&peer.identity, view, query, freshness, fields, grantor)
                .await;
            if let Some(footprint) = footprint {
                dependencies.add(footprint.lock().clone());
            }
            answered
        };
        // If the row is not in memory, the slower way finds out.
        if matches!(view.in_memory(|view| delegations::exist(view)), Some(Ok(false))) {
            return answer(view, query).await;
        }
        let answer = |view| answer(view, query.clone());
        Box::pin(self.answer_after_recalls(Some(peer.incarnation), &query, view, answer)).await
    }

    /// Answers `query` from what `asker` may see of `view`, which has this `freshness`.
    async fn answer(
        &self,
        asker: &Identity,
        view: View,
        query: Query,
        freshness: Freshness,
        &QueryFields { base, ref parts, .. }: &QueryFields,
        grantor: Option<Grantor>,
    ) -> Result<Response, WireError> {
        let view = self.confine(asker, view).await?;
        read::rights::check_query(&view, &query).map_err(|error| refused("cannot inspect the cluster", error))?;
        let (view, query) = match (query, base) {
            (query @ (Query::Locate { .. } | Query::CheckRight { .. }), _) | (query, None) => (view, query),
            (query, Some(ino)) => from_root(view, ino, query).await?,
        };
        let reads_many = matches!(
            query,
            Query::Trash { .. }
                | Query::TrashBelow { .. }
                | Query::History { .. }
                | Query::Snapshots { .. }
                | Query::S3Keys { .. }
                | Query::S3KeyNames { .. }
                | Query::LinkQuotas { .. }
                | Query::PublicLinks(_)
        );
        let read: Read = match query {
            Query::Stat { .. } | Query::List { .. } | Query::Attributes { .. } => {
                unreachable!("`handle` has translated it")
            }
            Query::Resolve { path } => at_path("find", path, |view, path| {
                read::follow(view, path).map(|(path, entry)| Response::Resolved { path, entry })
            }),
            Query::Place { path } => at_path("find", path, |view, path| {
                read::place(view, path).map(|(path, taken)| Response::Place { path, taken })
            }),
            Query::Quota { path } => at_path("get the quota of", path, |view, path| {
                read::quota(view, path).map(Response::Quota)
            }),
            Query::GrowthLeft { path, overwrites } => at_path("get the quota of", path, move |view, path| {
                read::growth_left(view, path, overwrites).map(Response::GrowthLeft)
            }),
            Query::LinkQuotas { file, refill } => Box::new(move |view| {
                let found = read::link_quotas(view, file, refill).map(Response::LinkQuotas);
                found.map_err(|error| refused("cannot get the quotas of a file", error))
            }),
            Query::FormerDirectory { path, kept_in, at_ms } => at_path("find", path, move |view, path| {
                read::former_directories::find(view, path, kept_in, at_ms)
                    .map(|found| Response::Metadata(Box::new(found)))
            }),
            Query::RemovedDirectories { path, at_ms, after } => at_path("list", path, move |view, path| {
                read::former_directories::list(view, path, at_ms, after.as_ref())
                    .map(|(directories, more)| Response::RemovedDirectories { directories, more })
            }),
            Query::Chunk { chunk } => Box::new(move |view| match read::chunk(view, chunk)? {
                Some(row) => Ok(Response::Chunk(read::chunk_info(chunk, &row))),
                None => Err(WireError::new(
                    ErrorCode::NotFound,
                    format!("chunk {chunk} does not exist"),
                )),
            }),
            Query::Trash { after, limit } => Box::new(move |view| {
                let mut page = read::trash(view, after, limit)?;
                page.more |= cut_trash(&mut page.entries);
                Ok(Response::Trash(page))
            }),
            Query::TrashBelow { path, after } => at_path("list the trash of", path, move |view, path| {
                let mut page = read::trash_below(view, path, after.clone(), LIST_PAGE_MAX)?;
                page.more |= cut_trash(&mut page.entries);
                Ok(Response::Trash(page))
            }),
            Query::History { path, part, lead } => at_path("list the history of", path, move |view, path| {
                read::earlier_states::page(view, path, lead.as_deref(), &part)
                    .map(|(path, page)| Response::History { path, page })
            }),
            Query::S3Keys { root, after } => {
                let asker = asker.holder();
                at_path("read the S3 keys of", root, move |view, root| {
                    let mut page = s3_keys::page(view, &asker, root, &after)?;
                    page.more |= cut(&mut page.keys);
                    Ok(Response::S3Keys(page))
                })
            }
            Query::S3KeyNames { root, after } => at_path("read the S3 keys of", root, move |view, root| {
                Ok(Response::S3KeyNames(s3_keys::names_page(view, root, &after)?))
            }),
            Query::PublicLinks(query) => {
                let asker = asker.holder();
                Box::new(move |view| {
                    let mut links = gabion_state::public_links::find(view, &asker, &query)?;
                    let more = cut(&mut links);
                    Ok(Response::PublicLinks { links, more })
                })
            }
            Query::Trashed { what } => Box::new(move |view| {
                let found = read::trashed(view, &what).map(Response::TrashEntry);
                found.map_err(|error| refused(&format!("cannot find {what}"), error))
            }),
            Query::Snapshots { path, after, limit } => Box::new(move |view| {
                let page = read::snapshots(view, path.as_ref(), after.as_ref(), limit);
                let mut page = page.map_err(|error| refused("cannot list snapshots", error))?;
                page.more |= cut(&mut page.snapshots);
                Ok(Response::Snapshots(page))
            }),
            Query::Rights => {
                let asker = asker.clone();
                Box::new(move |view| Ok(Response::Rights(keys::own_rights(view, &asker)?)))
            }
            Query::CheckRight { path, right } => Box::new(move |view| {
                let checked = read::rights::check_right(view, base.unwrap_or(Ino::ROOT), &path, right);
                checked.map_err(|error| refused("access is not allowed", error))?;
                Ok(Response::Done)
            }),
            Query::Locate {
                path,
                ino,
                offset,
                limit,
                session,
            } => {
                let part = FilePart {
                    base,
                    ino,
                    range: (offset, limit),
                    session,
                    freshness,
                };
                return self.locate(asker, view, path, part).await;
            }
            Query::LocateEach { .. } => unreachable!("`query` asks for each file separately"),
            Query::Status => return Box::pin(self.status_for(asker, view, parts.clone())).await,
            Query::Repairs => return self.copying().await.map(|copying| Response::Repairs { copying }),
            Query::Reclaimable => {
                let bytes = self.replica_counts(asker).await.reclaimable;
                return Ok(Response::Reclaimable { bytes });
            }
            Query::ErasureSavings => return Ok(Response::ErasureSavings(self.replica_counts(asker).await.savings)),
            Query::AboutSnapshots(query) => return self.about_snapshots(view, query).await,
            Query::Stripe { chunk } => return self.stripe(asker, view, chunk).await,
            Query::Metadata(query) => return self.metadata(asker, view, query, grantor).await,
            Query::Keys { path, keys } => return self.list_object_keys(view, path, keys).await,
            Query::Versions { path, keys } => return self.list_versions(view, path, keys).await,
            Query::Mirror(query) => return self.mirror_query(asker, view, *query).await,
            Query::StateHash { index } => return self.state_hash(index).await,
            Query::Servers => return self.server_states(view).await,
            Query::ServerPlan { server } => return self.server_plan(view, server).await,
            Query::ServerEstimate { server } => return self.server_estimate(view, server).await,
            Query::Troubled { trouble, after } => return self.troubled(view, trouble, after).await,
            Query::Merges => return workers::compaction::counts(self).await.map(Response::Merges),
            Query::BalancePlan => return workers::balance::preview::answer(self, view).await,
        };
        match reads_many {
            true => self.read_listing(view, read).await,
            false => read_view(view, read).await,
        }
    }

    /// Reads a page of a listing for a client, on a thread that may wait for the disk. It first waits for its turn.
    pub(in crate::server) async fn read_listing(&self, view: View, read: Read) -> Result<Response, WireError> {
        let Some(ticket) = Ticket::current() else {
            return read_many(view, read).await;
        };
        let turn = ticket.listing_turn().await.map_err(|refused| match refused {
            Refused::Overloaded => overloaded(),
            Refused::Stalled => WireError::new(ErrorCode::Busy, "earlier listings are still waiting for the disk"),
        })?;
        // The thread holds the turn, because it continues if the request is dropped.
        read_many(view, move |view| {
            let began = Instant::now();
            let page = read(view);
            ticket.finish(turn, vec![micros(began.elapsed())]);
            page
        })
        .await
    }

    /// Returns what a client needs to open a session. Only the leader answers, because a master that lags could name a state time
    /// so old that the session is refused.
    pub(in crate::server) async fn open_session(&self) -> Result<Response, WireError> {
        let (view, masters) = (self.view().await?, self.members());
        let read = move |view: &View| {
            // The last of a cluster's first commands. A client that came before it would find no trash and a low feature level.
            read::trash_terms(view)?.ok_or_else(just_beginning)?;
            let settings = read::cluster(view)?.ok_or_else(just_beginning)?.settings;
            Ok(Response::TimedSession {
                now: read::now(view)?,
                defaults: defaults(&settings),
                masters: masters.clone(),
                lifetime_ms: settings.session_ms,
                level: read::level(view)?,
            })
        };
        read_view(view, read).await
    }

    /// Refuses a key that may read nothing. The error's message begins with `cannot`.
    pub(in crate::server) async fn check_any_grant(
        &self,
        asker: &Identity,
        cannot: &'static str,
    ) -> Result<(), WireError> {
        let view = self.confine(asker, self.raft.stale_view().await).await?;
        read::rights::check_query(&view, &Query::Status).map_err(|error| refused(cannot, error))
    }

    /// Returns the address of the chunkserver `id` and a ticket to connect to it.
    pub(in crate::server) async fn access(&self, asker: &Identity, id: ServerId) -> Result<Response, WireError> {
        let view = self.confine(asker, self.raft.stale_view().await).await?;
        let (keys, asker) = (self.keys.clone(), asker.clone());
        let found = read_view(view, move |view| {
            read::rights::check_ticket(view).map_err(|error| refused("cannot connect to a chunkserver", error))?;
            let now = read::now(view)?;
            let Some(server) = read::server(view, id)? else {
                return Ok(None);
            };
            let key = keys.of_server(view, id, &server)?;
            Ok(Some(keys.access(id, &server, &key, &asker, now)))
        });
        match found.await? {
            Some(access) => Ok(Response::Access(access)),
            // This master may lag behind the registration.
            None if self.epoch().is_none() => Err(self.not_leader()),
            None => Err(no_such_server(id)),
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

    /// Returns the numbers of chunks by their replicas, which may be slightly out of date.
    async fn replica_counts(&self, asker: &Identity) -> Arc<ReplicaCounts> {
        let waits = asker.role == Role::Operator || self.memory.replica_counts.expected_duration() <= QUICK_COUNT;
        self.count_chunks(if waits { COUNT_WAIT } else { Duration::ZERO }).await
    }

    /// Returns the status, and those of the `parts` that `asker` may see. `view` is confined to that key.
    async fn status_for(&self, asker: &Identity, view: View, mut parts: OverviewParts) -> Result<Response, WireError> {
        let counts = self.replica_counts(asker).await;
        if parts == OverviewParts::default() {
            return Ok(Response::Status(Box::new(self.status_with(&counts).await?)));
        }
        parts.work &= read::rights::check_query(&view, &Query::Repairs).is_ok();
        parts.programs &= asker.role == Role::Operator;
        parts.monitoring &= asker.role == Role::Operator;
        let details = self.overview_details(parts).await?;
        let status = self.status_with(&counts).await?;
        Ok(Response::DetailedStatus(Box::new(status), Box::new(details)))
    }

    /// Returns the status of the cluster with these counts of its chunks.
    pub(in crate::server) async fn status_with(&self, counts: &Arc<ReplicaCounts>) -> Result<Status, WireError> {
        let (metrics, fleet, counts) = (self.raft.metrics(), self.fleet_now(), Arc::clone(counts));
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
async fn from_root(view: View, base: Ino, mut query: Query) -> Result<(View, Query), WireError> {
    let Some(path) = path_of(&mut query) else {
        let message = format!("{CANNOT_ASK}: this query takes no path, so it cannot be relative to inode {base}");
        return Err(WireError::new(ErrorCode::InvalidArgument, message));
    };
    let below = path.clone();
    let absolute = move |view: &View| read::absolute(view, base, &below).map_err(|error| refused(CANNOT_ASK, error));
    let (view, found) = read_few_with(view, absolute).await?;
    *path = found?;
    Ok((view, query))
}

/// Returns the path that `query` is about, if it has one.
fn path_of(query: &mut Query) -> Option<&mut FsPath> {
    match query {
        Query::Keys { path, .. }
        | Query::Versions { path, .. }
        | Query::Locate { path, .. }
        | Query::Snapshots { path: Some(path), .. }
        | Query::AboutSnapshots(
            SnapshotQuery::Details { path: Some(path), .. } | SnapshotQuery::Schedules { path: Some(path), .. },
        )
        | Query::Quota { path }
        | Query::GrowthLeft { path, .. }
        | Query::FormerDirectory { path, .. }
        | Query::RemovedDirectories { path, .. }
        | Query::History { path, .. }
        | Query::Resolve { path }
        | Query::Place { path } => Some(path),
        _ => None,
    }
}

/// Removes the entries at the end that would not fit one message, and returns whether there were any.
pub(in crate::server) fn cut<T: serde::Serialize>(entries: &mut Vec<T>) -> bool {
    let mut encoded = Vec::new();
    let fit = entries.iter().take_while(|entry| {
        encoded = encode_onto(std::mem::take(&mut encoded), *entry);
        encoded.len() <= PAGE_BYTES_MAX
    });
    let fit = fit.count();
    let is_cut = fit < entries.len();
    entries.truncate(fit);
    is_cut
}

/// Does what [`cut`] does, and also counts the origins of the entries.
fn cut_trash(entries: &mut Vec<TrashEntry>) -> bool {
    let mut in_full = Vec::from_iter(entries.iter().map(|entry| (entry, &entry.origin)));
    let (is_cut, fit) = (cut(&mut in_full), in_full.len());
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

/// Returns the read of `path` by `read`. The message of a refusal says that the masters cannot `verb` it.
pub(super) fn at_path(
    verb: &'static str,
    path: FsPath,
    read: impl Fn(&View, &FsPath) -> Result<Response, ReadError> + Send + 'static,
) -> Read {
    Box::new(move |view| read(view, &path).map_err(|error| refused(&format!("cannot {verb} {path}"), error)))
}

/// Turns an error of a read into one for the client. The message of a refusal begins with `cannot`.
pub(in crate::server) fn refused(cannot: &str, error: ReadError) -> WireError {
    match error {
        ReadError::Refused(refusal) => refusal.to_wire(cannot),
        ReadError::Rows(error) => error.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use gabion_protocol::limits::NAME_BYTES_MAX;
    use gabion_protocol::messages::encode;
    use gabion_protocol::messages::master::{Entry, EntryKind, Page};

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
        let mut fitting = whole;
        assert!(cut(&mut fitting.entries) && fitting.entries.len() > 100);
        assert!(encode(&Ok::<_, WireError>(Response::Page(fitting))).len() <= MESSAGE_BYTES_MAX);
        assert!(!cut(&mut page(3).entries));
    }
}
