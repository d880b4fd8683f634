//! Carries a client's command out: the leader adds chunkservers for new chunks, logs it once, and signs the tokens in
//! its answer.

use gabion_protocol::error::{ErrorCode, WireError};
use gabion_protocol::ids::{RequestId, ServerId, SessionId};
use gabion_protocol::keys::Identity;
use gabion_protocol::limits::{BATCH_ROWS_MAX, GRANT_CHUNKS_MAX, REPLY_SLOTS};
use gabion_protocol::messages::master::{
    ChunkGrant, CommandCall, Op, PlacementRequest, Response, ServerAccess, SessionCommand,
};
use gabion_protocol::process::wall_ms;

use super::placement::write_seed;
use crate::server::access::Signer;
use crate::server::operators::conditions::{changes_admin_state, one_change_at_a_time};
use crate::server::shared::{Master, read_view};
use gabion_plan::placement::Placement;
use gabion_state::client_command::rules;
use gabion_state::command::{ClientCommand, ClientRequest};
use gabion_state::reply::{GrantedChunk, Outcome};
use gabion_state::rows::Batch;
use gabion_state::{Command, LogAt, Reply, read};

/// The chunks that a client command allocates, with their size and number of replicas.
struct ChunkRequest {
    request: PlacementRequest,
    replicas: u8,
    chunk_bytes: u64,
}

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
    pub(in crate::server) async fn command(
        &self,
        asker: &Identity,
        CommandCall { command, user, fields }: CommandCall,
    ) -> Result<Response, WireError> {
        let SessionCommand {
            request,
            answered_below,
            op,
        } = command;
        let _admin_states = self.lock_admin_states(changes_admin_state(&op)).await;
        self.admit(request, &op).await?;
        let source = self.command_source(asker, user.as_deref(), fields).await?;
        let logged = |op| {
            source.command(ClientRequest {
                request,
                answered_below,
                wall_ms: wall_ms(),
                op,
            })
        };
        let command = match self.chunks_needed(&op).await? {
            None => logged(op.into_logged(asker, Vec::new())),
            Some(wish) => self.place_chunks(asker, request.session, op, wish, logged).await?,
        };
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
        let (mut logged, mut refused) = (Vec::new(), Vec::new());
        for CommandCall { command, user, fields } in commands {
            let SessionCommand {
                request,
                answered_below,
                op,
            } = command;
            let source = self.command_source(asker, user.as_deref(), fields).await?;
            let admitted = match changes_admin_state(&op) && std::mem::replace(&mut has_changed_state, true) {
                true => Err(one_change_at_a_time()),
                false => self.admit(request, &op).await,
            };
            let command = source.command(ClientRequest {
                request,
                answered_below,
                wall_ms: wall_ms(),
                op: op.into_logged(asker, Vec::new()),
            });
            // One that needs a higher feature level must not keep the others out of the log.
            match admitted.and(self.check_level(&command).await) {
                Ok(()) => {
                    logged.push(command);
                    refused.push((request, None));
                }
                Err(error) => refused.push((request, Some(error))),
            }
        }
        let outcomes = self.propose_each(&logged).await?;
        let mut outcomes = outcomes.into_iter();
        let mut answers = Vec::with_capacity(refused.len());
        for (request, refused) in refused {
            let missing = || WireError::new(ErrorCode::Internal, "a command in the batch returned no result");
            answers.push(match refused {
                Some(error) => Err(error),
                None => match outcomes.next().unwrap_or_else(|| Err(missing())) {
                    Ok(outcome) => self.respond(asker, request, outcome).await,
                    Err(error) => Err(error),
                },
            });
        }
        Ok(Response::Answers(answers))
    }

    /// Refuses a command that need not be logged for that.
    async fn admit(&self, request: RequestId, op: &Op) -> Result<(), WireError> {
        check(op)?;
        self.check_space(request, op).await?;
        self.check_not_awaited(op).await?;
        self.may_change(op).await
    }

    /// Returns what placement must provide for `op`; `None` if it allocates no chunks, or if its upload does not
    /// exist, which the log refuses.
    async fn chunks_needed(&self, op: &Op) -> Result<Option<ChunkRequest>, WireError> {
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
            let settings = read::cluster(&*self.grant_rows().await?)?.map(|cluster| cluster.settings);
            let (replicas, chunk_bytes) = asked;
            settings.map(|settings| {
                (
                    replicas.unwrap_or(settings.replicas),
                    chunk_bytes.unwrap_or(settings.chunk_bytes),
                )
            })
        };
        Ok(sizes.map(|(replicas, chunk_bytes)| ChunkRequest {
            request,
            replicas,
            chunk_bytes,
        }))
    }

    /// Returns the command with chunkservers for its chunks, waiting for them if there are too few. The command has
    /// none if it would be refused anyway, or ran before and has an answer.
    async fn place_chunks(
        &self,
        asker: &Identity,
        session: SessionId,
        op: Op,
        wish: ChunkRequest,
        logged: impl Fn(ClientCommand) -> Command,
    ) -> Result<Command, WireError> {
        self.ensure_ids_unused().await?;
        // Small files that are written at the same time then share the requests and the syncs of one chain.
        let same = match op {
            Op::OpenChunkPool { .. } => usize::from(wish.request.chunks),
            _ => 1,
        };
        let of_all = |chains: Vec<Vec<ServerId>>| -> Vec<Vec<ServerId>> {
            let repeated = chains.into_iter().flat_map(|chain| std::iter::repeat_n(chain, same));
            repeated.collect()
        };
        let mut wanted = Placement {
            wanted: wish.replicas,
            count: usize::from(wish.request.chunks) / same,
            chunk_bytes: wish.chunk_bytes,
            avoid: wish.request.avoid,
            seed: write_seed(),
        };
        if let Some(chains) = self.place_now(&wanted).await? {
            return Ok(logged(op.into_logged(asker, of_all(chains))));
        }
        let bare = logged(op.clone().into_logged(asker, Vec::new()));
        if self.is_answered_without_placement(bare.clone()).await? {
            return Ok(bare);
        }
        if self.stores_queue(session, &op).await? && self.lacks_space_for(&wanted).await? {
            // The chunkservers keep some space for small chunks that they do not report as free.
            wanted.chunk_bytes = 0;
        }
        let wait = self.settings().timing.placement_wait.0;
        let placed = self.place_or_wait(wanted, &bare.cannot(), wait).await;
        let chains = placed.inspect_err(|error| self.note_failed_placement(asker, wish.replicas, error))?;
        Ok(logged(op.into_logged(asker, of_all(chains))))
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
            Inodes(inodes),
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
        if let Some(rows) = self.grant_rows.current_for(granted.iter().map(|granted| granted.chunk)) {
            let mut signer = Signer::new(&self.keys, &*rows, asker, request.session)?;
            return Ok((signer.grants_in_use(&granted)?, signer.accesses()));
        }
        let (keys, asker) = (self.keys.clone(), asker.clone());
        // The command was applied here before its answer came, so that these rows hold what it made.
        read_view(self.raft.stale_view().await, move |view| {
            let mut signer = Signer::new(&keys, view, &asker, request.session)?;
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
