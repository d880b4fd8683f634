//! Carries a client's command out: the leader adds chunkservers for new chunks, logs it once, and signs the tokens in
//! its answer.

use gabion_protocol::error::{ErrorCode, WireError};
use gabion_protocol::ids::{RequestId, ServerId};
use gabion_protocol::keys::Identity;
use gabion_protocol::limits::{BATCH_ROWS_MAX, GRANT_CHUNKS_MAX, REPLY_SLOTS};
use gabion_protocol::messages::master::{ChunkGrant, CommandCall, Op, Response, ServerAccess, SessionCommand};
use gabion_protocol::net::Peer;

use super::placement::write_seed;
use crate::server::access::Signer;
use crate::server::operators::conditions::changes_admin_state;
use crate::server::paths::client_host;
use crate::server::shared::{Master, read_view};
use gabion_plan::placement::Placement;
use gabion_state::client_command::rules;
use gabion_state::reply::{GrantedChunk, Outcome};
use gabion_state::rows::Batch;
use gabion_state::{Command, LogAt, Refusal, Reply, read};

/// Matches an outcome: those that are listed first are answered with the response of the same name and fields, the others as
/// the arms behind say.
macro_rules! same_answer {
    ($outcome:ident, $($name:ident $fields:tt),*; $($others:tt)*) => {
        match $outcome {
            $(Outcome::$name $fields => Response::$name $fields,)*
            $($others)*
        }
    };
}

impl Master {
    /// Carries a client's command out and returns its answer. If the command has run before, the client gets the stored answer.
    ///
    /// # Errors
    /// The refusal of the command; or an error whose action tells the client how to have the same command carried
    /// out, for example by asking the leader.
    pub(in crate::server) async fn command(&self, peer: &Peer, call: CommandCall) -> Result<Response, WireError> {
        let asker = &peer.introduction.identity;
        let (request, op) = (call.command.request, &call.command.op);
        let _admin_states = self.lock_admin_states(changes_admin_state(op)).await;
        self.admit(asker, request, op).await?;
        let chains = match self.chunks_needed(peer, op).await? {
            None => Vec::new(),
            // Small files that are written at the same time share the requests and the syncs of one chain.
            Some(wanted) if matches!(op, Op::OpenChunkPool { .. }) => {
                let (count, one) = (wanted.count, Placement { count: 1, ..wanted });
                let chain = self.place_chunks(asker, &call, one).await?.pop();
                chain.map(|chain| vec![chain; count]).unwrap_or_default()
            }
            Some(wanted) => self.place_chunks(asker, &call, wanted).await?,
        };
        let command = Self::logged_command(asker, call, chains);
        let outcome = self.propose_after_recalls(&command).await?;
        self.respond(asker, request, outcome).await
    }

    /// Carries out several commands of a client that allocate no chunks, and returns an answer to each, as [`Self::command`]
    /// would give it. They are logged together, which costs the log little more than a single one.
    ///
    /// # Errors
    /// [`ErrorCode::InvalidArgument`] if they are too many or one allocates chunks; a redirect if this master does not lead.
    pub(in crate::server) async fn commands(
        &self,
        asker: &Identity,
        commands: Vec<CommandCall>,
    ) -> Result<Response, WireError> {
        let allocates = commands
            .iter()
            .any(|named| named.command.op.placement_request().is_some());
        if commands.len() as u64 > REPLY_SLOTS || allocates {
            let message = format!(
                "invalid batch of {} commands: a batch may contain at most {REPLY_SLOTS} commands, and none of them \
                 may allocate chunks",
                commands.len()
            );
            return Err(WireError::new(ErrorCode::InvalidArgument, message));
        }
        let needs_lock = commands.iter().any(|named| changes_admin_state(&named.command.op));
        let (_admin_states, mut has_changed_state) = (self.lock_admin_states(needs_lock).await, false);
        let (mut logged, mut admissions) = (Vec::new(), Vec::new());
        for call in commands {
            let (request, op) = (call.command.request, &call.command.op);
            // The check of a second change would not see the first one, so the client must send it again.
            let busy = "the admin state of another chunkserver is being changed";
            let admitted = match changes_admin_state(op) && std::mem::replace(&mut has_changed_state, true) {
                true => Err(WireError::new(ErrorCode::Busy, busy)),
                false => self.admit(asker, request, op).await,
            };
            let command = Self::logged_command(asker, call, Vec::new());
            // A command that needs a higher feature level must not keep the others out of the log.
            let admitted = match self.check_level(&command).await {
                // A client follows a redirect only if it answers the whole request. Nothing has been logged yet.
                Err(error) if error.code != ErrorCode::WrongVersion => return Err(error),
                allowed => admitted.and(allowed),
            };
            logged.extend(admitted.is_ok().then_some(command));
            admissions.push((request, admitted));
        }
        let mut outcomes = self.propose_each(&logged).await?.into_iter();
        let mut answers = Vec::with_capacity(admissions.len());
        for (request, admitted) in admissions {
            let missing = || WireError::new(ErrorCode::Internal, "a command in the batch returned no result");
            answers.push(match admitted.and_then(|()| outcomes.next().ok_or_else(missing)?) {
                Ok(outcome) => self.respond(asker, request, outcome).await,
                Err(error) => Err(error),
            });
        }
        Ok(Response::Answers(answers))
    }

    /// Makes the checks that can refuse a command without logging it.
    async fn admit(&self, asker: &Identity, request: RequestId, op: &Op) -> Result<(), WireError> {
        check(op)?;
        self.check_space(request, op).await?;
        // The stored queue of a delegation must not be slowed down, because other keys may be waiting for it.
        if matches!(op, Op::WriteBack(step) if step.wanted_directory().is_some())
            && self.memory.shares.is_limited(asker)
        {
            return Err(Refusal::NotDelegable.to_wire("cannot delegate the directory"));
        }
        self.check_not_awaited(op).await?;
        self.may_change(op).await
    }

    /// Returns what placement must provide for `op`; `None` if it allocates no chunks, or if its upload does not
    /// exist, which the log refuses.
    async fn chunks_needed(&self, peer: &Peer, op: &Op) -> Result<Option<Placement>, WireError> {
        let Some(request) = op.placement_request().filter(|request| request.chunks > 0).cloned() else {
            return Ok(None);
        };
        let (upload, asked) = match op {
            Op::GrantChunks { upload, .. } => (Some(*upload), (None, None)),
            Op::OpenUpload { options, .. } | Op::OpenSized { options, .. } => {
                (None, (options.replicas, options.chunk_bytes))
            }
            Op::OpenChunkPool { replicas, .. } => (None, (*replicas, None)),
            _ => return Ok(None),
        };
        let sizes = if let Some(upload) = upload {
            // An upload that another leader has just logged must be found.
            let upload = read_view(self.view().await?, move |view| Ok(read::upload(view, upload)?));
            let content = upload.await?.map(|upload| upload.content);
            content.map(|content| (content.replicas, content.chunk_bytes))
        } else {
            // If an operator raises the default before the command is logged, repair adds the missing replicas.
            let settings = read::cluster(&*self.heartbeat_rows().await?)?.map(|cluster| cluster.settings);
            let (replicas, chunk_bytes) = asked;
            settings.map(|settings| {
                (
                    replicas.unwrap_or(settings.replicas),
                    chunk_bytes.unwrap_or(settings.chunk_bytes),
                )
            })
        };
        let Some((replicas, chunk_bytes)) = sizes else {
            return Ok(None);
        };
        Ok(Some(Placement {
            wanted: replicas,
            count: request.chunks.into(),
            chunk_bytes,
            avoid: request.avoid,
            unsuited: self.unsuited_for(op, replicas, chunk_bytes).await?,
            route: self.memory.paths.route(|| client_host(peer)),
            seed: write_seed(),
        }))
    }

    /// Returns chunkservers for the chunks of `call`, and waits for them if there are too few. It returns none if the command would
    /// be refused anyway, or has run before.
    async fn place_chunks(
        &self,
        asker: &Identity,
        call: &CommandCall,
        mut wanted: Placement,
    ) -> Result<Vec<Vec<ServerId>>, WireError> {
        self.ensure_ids_unused().await?;
        if let Some(chains) = self.place_now(&wanted).await? {
            return Ok(chains);
        }
        let bare = Self::logged_command(asker, call.clone(), Vec::new());
        if self.is_answered_without_placement(bare.clone()).await? {
            return Ok(Vec::new());
        }
        let SessionCommand { request, op, .. } = &call.command;
        if self.stores_queue(request.session, op).await? && self.lacks_space_for(&wanted).await? {
            // The chunkservers keep some space for small chunks that they do not report as free.
            wanted.chunk_bytes = 0;
        }
        let (replicas, wait) = (wanted.wanted, self.settings().timing.placement_wait.0);
        let placed = self.place_or_wait(wanted, &bare.cannot(), wait).await;
        placed.inspect_err(|error| self.note_failed_placement(asker, replicas, error))
    }

    /// Applies `command` to a scratch copy of the rows, and returns whether its answer needs no new chunks: because
    /// it would be refused, or because it ran before.
    async fn is_answered_without_placement(&self, command: Command) -> Result<bool, WireError> {
        let view = self.view().await?;
        let id = self.id;
        read_view(view, move |view| {
            let at = LogAt {
                index: view.applied_index()?.saturating_add(1),
                term: 0,
                leader: id,
            };
            let tried = gabion_state::apply(&mut Batch::new(view), at, &command)?;
            Ok(match tried {
                Reply(Err(_)) => true,
                Reply(Ok(Outcome::Upload { chunks, .. } | Outcome::Chunks(chunks))) => !chunks.is_empty(),
                Reply(Ok(_)) => true,
            })
        })
        .await
    }

    /// Turns the outcome of a command into the answer for the client. Tokens are signed at this moment, also for a
    /// command that ran long ago.
    async fn respond(&self, asker: &Identity, request: RequestId, outcome: Outcome) -> Result<Response, WireError> {
        Ok(same_answer!(outcome,
            Entry(entry),
            Metadata(metadata),
            Holder(holder),
            Mutated(mutated),
            Delegated(delegated),
            DelegatedAboveSnapshots(delegated),
            Inodes(inodes),
            Mirror(answer),
            Removed { files, directories, bytes },
            Trashed { ino, files, directories, bytes, keep_ms },
            Snapshot(info),
            TreeCopied(progress),
            Copied { version, next, more, length, crc },
            Registered { server },
            Marked { index },
            Resumed { upload, generation, chunk_bytes, replicas, length, crc },
            Spliced { offset, length },
            Truncated { length },
            Reserved { length },
            ReplicasSet { next },
            WriteLease { lease, until };
            Outcome::Done | Outcome::Ticked { .. } | Outcome::Repaired { .. } => Response::Done,
            Outcome::Upload { upload, generation, chunk_bytes, replicas, chunks } => {
                let (chunks, servers) = self.signed(asker, request, chunks).await?;
                Response::Upload { upload, generation, chunk_bytes, replicas, chunks, servers }
            }
            Outcome::Returned => {
                self.memory.holders.lock().delegations_ended();
                Response::Done
            }
            Outcome::Chunks(chunks) => {
                let (chunks, servers) = self.signed(asker, request, chunks).await?;
                Response::Chunks { chunks, servers }
            }
        ))
    }

    /// Signs write tokens for `granted`, and returns them with the chunkservers to connect to.
    async fn signed(
        &self,
        asker: &Identity,
        request: RequestId,
        granted: Vec<GrantedChunk>,
    ) -> Result<(Vec<ChunkGrant>, Vec<ServerAccess>), WireError> {
        let issuer = self.issuer(asker);
        // The command was applied here before its answer came, so that these rows hold what it made.
        read_view(self.raft.stale_view().await, move |view| {
            let mut signer = Signer::new(&issuer, view, request.session)?;
            let grants = signer.grants(&granted)?;
            Ok((grants, signer.accesses()))
        })
        .await
    }
}

/// Checks what can be refused without reading rows: how many items the lists of a command have.
fn check(op: &Op) -> Result<(), WireError> {
    let at_most = |most: usize, what: &str, asked: usize| {
        if asked <= most {
            return Ok(());
        }
        let message = format!("too many {what} in one request: {asked}, but the limit is {most}");
        Err(WireError::new(ErrorCode::LimitExceeded, message))
    };
    if let Some(request) = op.placement_request() {
        at_most(GRANT_CHUNKS_MAX, "chunks", usize::from(request.chunks))?;
        at_most(BATCH_ROWS_MAX, "servers to avoid", request.avoid.len())?;
    }
    match rules(op).list {
        Some((what, length)) => at_most(BATCH_ROWS_MAX, what, length),
        None => Ok(()),
    }
}
