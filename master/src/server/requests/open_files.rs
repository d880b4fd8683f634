//! Where the bytes of files are. Those that clients have open are found by their inode, also after their path leads
//! elsewhere or nowhere.

use std::collections::BTreeSet;

use gabion_protocol::error::{ErrorCode, WireError};
use gabion_protocol::hello::PeerInfo;
use gabion_protocol::ids::{Ino, SessionId};
use gabion_protocol::keys::Identity;
use gabion_protocol::limits::{LOCATE_FILES_MAX, SNAPSHOT_DIRECTORY};
use gabion_protocol::messages::master::{Freshness, Located, Query, QueryFields, Response};
use gabion_protocol::path::FsPath;

use super::query::{CANNOT_ASK, cut, refused};
use crate::server::access::Signer;
use crate::server::leases::barrier::Dependencies;
use crate::server::shared::{Master, read_view};
use gabion_raft::store::state_db::View;
use gabion_state::{Command, read, unlinked};

/// The most extents that [`Query::LocateEach`] returns for one file.
const EXTENTS_IN_BATCH: u32 = 4;

/// What a query for the place of a file's bytes says besides its path.
#[derive(Debug, Clone, Copy)]
pub(in crate::server) struct FilePart {
    /// The inode that the path begins at; the root if `None`.
    pub(in crate::server) base: Option<Ino>,
    /// The file that the client has open, if it has.
    pub(in crate::server) ino: Option<Ino>,
    /// The offset from which on extents are wanted, and how many at most.
    pub(in crate::server) range: (u64, u32),
    pub(in crate::server) session: SessionId,
    pub(in crate::server) freshness: Freshness,
}

impl Master {
    /// Returns where the bytes of the file at `path` are, with the handle by which it can be asked for again.
    ///
    /// # Errors
    /// The refusal; [`ErrorCode::Conflict`] if the open file was replaced and is gone; or a redirect to the leader.
    pub(in crate::server) async fn locate(
        &self,
        asker: &Identity,
        view: View,
        path: FsPath,
        part: FilePart,
    ) -> Result<Response, WireError> {
        // In a snapshot, the same inode has other bytes.
        let is_current =
            part.freshness == Freshness::Linearizable && !path.names().any(|name| name == SNAPSHOT_DIRECTORY);
        let issuer = self.issuer(asker);
        let by_path = read_view(view, move |view| {
            let cannot = match part.base {
                None => format!("cannot read {path}"),
                Some(_) => CANNOT_ASK.to_owned(),
            };
            let opened = read::open(view, part.base, &path).map_err(|error| refused(&cannot, error))?;
            let read::Opened { place, name, handle } = opened.descend_to(view, part.ino)?;
            if part.ino.is_some_and(|expected| expected != place.ino) {
                let error = WireError::new(
                    ErrorCode::Conflict,
                    format!("{cannot}: the file was replaced while it was being read"),
                );
                return Err(error.help("open the file again to read the new version"));
            }
            if place.inode.file().is_none() {
                let message = format!("{cannot}: it is a directory");
                return Err(WireError::new(ErrorCode::IsDirectory, message));
            }
            let mut signer = Signer::new(&issuer, view, part.session)?;
            let located = signer.locate(place.entry(view, &name)?, place.at, part.range)?;
            Ok(Response::LocatedFile { located, handle })
        });
        let leads_elsewhere = [ErrorCode::Conflict, ErrorCode::NotFound, ErrorCode::NotDirectory];
        match (by_path.await, part.ino) {
            (Err(error), Some(ino)) if is_current && leads_elsewhere.contains(&error.code) => {
                let located = self.locate_open(asker, ino, part).await?.ok_or(error)?;
                let handle = read::handle_of(ino);
                Ok(Response::LocatedFile { located, handle })
            }
            (answer, _) => answer,
        }
    }

    /// Answers [`Query::LocateEach`]. Each file gets the checks and the waits of a query of its own.
    pub(super) async fn locate_each(
        &self,
        peer: &PeerInfo,
        (paths, session): (Vec<FsPath>, SessionId),
        freshness: Freshness,
        base: Option<Ino>,
        dependencies: &Dependencies,
    ) -> Result<Response, WireError> {
        let (mut answers, mut named) = (Vec::new(), BTreeSet::new());
        for path in paths.into_iter().take(LOCATE_FILES_MAX) {
            let query = Query::Locate {
                path,
                ino: None,
                offset: 0,
                limit: EXTENTS_IN_BATCH,
                session,
            };
            let fields = QueryFields::default().base(base);
            let mut response = match self.query(peer, query, freshness, fields, dependencies).await {
                Ok(response) => response,
                Err(error) if answers.is_empty() => return Err(error),
                Err(_) => break,
            };
            if let Response::LocatedFile { located, .. } = &mut response {
                located.servers.retain(|access| named.insert(access.server));
            }
            answers.push(Ok(response));
            // The rows are usually in memory, and other keys must not wait for the whole batch.
            tokio::task::coop::consume_budget().await;
        }
        cut(&mut answers);
        Ok(Response::Answers(answers))
    }

    /// Locates a range of the open file `ino`, which its path does not lead to any more; `None` if the file is gone. So a
    /// client that reads a removed or replaced file can go on, and the file is kept for as long as clients ask for it and
    /// space allows. A writer reads its own upload in the same way.
    async fn locate_open(&self, asker: &Identity, ino: Ino, part: FilePart) -> Result<Option<Located>, WireError> {
        for is_extended in [false, true] {
            let issuer = self.issuer(asker);
            let view = self.confine(asker, self.view().await?).await?;
            let located = read_view(view, move |view| {
                let locate = |entry| {
                    let located = Signer::new(&issuer, view, part.session)?.locate(entry, None, part.range)?;
                    Ok::<_, WireError>(Found::Located(Box::new(located)))
                };
                if let Some(entry) = read::own_upload(view, ino, part.session)? {
                    return locate(entry);
                }
                let found = unlinked::open_file(view, ino)?;
                let Some(file) = found else { return Ok(Found::Nothing) };
                // A symlink on a path from the root may have led into a snapshot, which shows older bytes.
                if part.base.is_none() && unlinked::has_past_bytes(view, ino)? {
                    return Ok(Found::Nothing);
                }
                if file.needs_extension && !is_extended {
                    return Ok(Found::Ending);
                }
                let name = &file.inode.parent.name;
                locate(read::entry(view, name, ino, &file.inode)?)
            });
            match located.await? {
                Found::Located(located) => return Ok(Some(*located)),
                Found::Nothing => break,
                Found::Ending => drop(self.propose(&Command::ExtendUnlinked { file: ino }).await?),
            }
        }
        Ok(None)
    }
}

/// What a look-up of an open file by its inode found.
enum Found {
    Located(Box<Located>),
    /// The file is there, but is about to be deleted: its time must be extended first.
    Ending,
    Nothing,
}
