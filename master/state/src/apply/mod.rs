//! Applies a logged command: calls the function that carries it out, and then the checks that apply to all commands.
//!
//! | module | subject |
//! |---|---|
//! | [`command`] | the entries of the Raft log **[format]** |
//! | [`level`] | which commands may be logged while two releases run together |
//! | `clock` | state time, and the work that a tick does |
//! | `write_back_commands` | the commands of mounts that use write-back |
//! | [`leases`] | the mounts that may hold leases on directories, and what a command outdates for them |

pub(crate) mod clock;
pub mod command;
pub mod leases;
pub mod level;
pub(crate) mod write_back_commands;

use gabion_protocol::ids::{Ino, UploadGeneration};
use gabion_protocol::messages::master::{CommandFields, SizeHint, SnapshotChange};

use crate::access::keys::Standing;
use crate::cluster::{events, roots, sessions, settings};
use crate::edits::{self, mutations};
use crate::features::replication::{balance, conditions, inventory, repair, servers};
use crate::features::versions::expiry;
use crate::features::wiring::load_context;
use crate::features::write_back::footprint::Observed;
use crate::features::write_back::{conflicts, delegations};
use crate::features::{
    erasure, key_changes, locks, mirror_guard, mirrors, policies, public_links, recovery, s3_buckets, s3_keys, salvage,
    schedules,
};
use crate::files::{
    changes, chunk_pools, compaction, file_copies, holes, ranges, resumable, tree_copies, upload_end, uploads,
};
use crate::history::{self, prune};
use crate::migrate::levels::{Added, LEVEL_FIRST};
use crate::namespace::{link_credits, quotas, snapshots, totals, trash, trash_space, unlinked};
use crate::store::assertions;
use crate::store::client_command::{ClientCommand, ClientRequest, Sender};
use crate::store::invocation::{Client, CurrentEdit, Invocation, Purpose};
use crate::store::key::{
    self, Body, Clock, ClockKey, Cluster, ClusterKey, Counters, CountersKey, INO_FIRST, Inode, InodeKey, Key, Level,
    LevelKey, Settings, Total, TotalKey,
};
use crate::store::reply::{Outcome, Refusal, Reply};
use crate::store::rows::{self, Batch, Confined, Rows, RowsError, Symlinks};
use crate::store::tx::{ApplyContext, ApplyError, LogAt, Tx};
use crate::{access, migrate};
use command::{Bootstrap, Command};
use level::LEVEL_KNOWN;

/// Applies a logged command, given as bytes, to `batch` and returns its reply.
///
/// # Errors
/// [`RowsError::Undecodable`] if the bytes are not a command. Other masters may have carried it out, and acknowledged it to a
/// client, so it must never be skipped. Otherwise as [`apply`].
pub fn apply_bytes(batch: &mut Batch<'_>, at: LogAt, command: &[u8]) -> Result<Reply, RowsError> {
    let command = Command::decode(command).map_err(|error| RowsError::Undecodable {
        index: at.index,
        why: error.to_string(),
    })?;
    apply(batch, at, &command)
}

/// Applies one logged command to `batch` and returns its reply.
///
/// # Errors
/// [`RowsError`] if the rows below fail, are damaged, or are of a newer release; the process must stop.
pub fn apply(batch: &mut Batch<'_>, at: LogAt, command: &Command) -> Result<Reply, RowsError> {
    let Some(world) = load_context(batch, at)? else {
        return Ok(match command {
            Command::Bootstrap(bootstrap) => begin(batch, at, bootstrap),
            _ => Reply(Err(Refusal::NotReady)),
        });
    };
    level::check_known(world.level)?;
    if world.level < LEVEL_KNOWN && command.needs_upgrade() {
        return Ok(Reply(Err(Refusal::Level {
            needs: LEVEL_KNOWN,
            level: world.level,
        })));
    }
    let mut transaction = Tx::new(world, &*batch);
    let tx = &mut transaction;
    let result = match command {
        Command::Retired1(never) | Command::Retired3(never) | Command::Retired26(never) => match *never {},
        Command::Client {
            sender,
            request,
            fields,
        } => return once(batch, world, sender.known(), fields, request),
        Command::ChangeKeys { by, change, event } => key_changes::apply(tx, by, change, event),
        Command::KeysUsed(uses) => access::uses::record(tx, uses),
        Command::Bootstrap(again) => begun(tx, again),
        Command::Tick { advance_ms } => Ok(clock::tick(tx, *advance_ms)?),
        Command::RegisterServer {
            name,
            root,
            registration,
        } => servers::register(tx, name, *root, registration),
        Command::RetireRoots { oldest, event } => roots::retire(tx, *oldest, event),
        Command::Locks(command) => locks::run(tx, command),
        Command::Subscribe(process) => Ok(leases::subscribe(tx, *process)?),
        Command::Unsubscribe(ended) => Ok(leases::unsubscribe(tx, ended)?),
        Command::Erasure(step) => erasure::run(tx, step),
        Command::ReplicasDropped { server, done } => servers::dropped(tx, *server, done),
        Command::DamageFound { server, found } => servers::damage_found(tx, *server, found),
        Command::DamageCleared { server, intact } => servers::damage_cleared(tx, *server, intact),
        Command::RecordEvent { event, change } => events::record(tx, event, change),
        Command::SetGroups { person, groups } => access::delegates::set_groups(tx, person, groups),
        Command::RecordVerdict {
            person,
            account,
            verdict,
        } => crate::features::name_pins::report(tx, person, account, *verdict),
        Command::PinName {
            by,
            person,
            account,
            event,
        } => crate::features::name_pins::assign(tx, by, (person, account), event),
        Command::Recovery(step) => recovery::run(tx, step),
        Command::ChangeSetting { update, event } => settings::change(tx, update, event),
        Command::LimitRetention {
            update,
            limit_ms,
            event,
        } => settings::limit_retention(tx, update, *limit_ms, event),
        Command::Schedule { step, wall_ms } => schedules::run(tx, *step, *wall_ms),
        Command::SetStoragePolicy { directory, policy } => {
            policies::set(tx, *directory, policy.as_ref()).map(|()| Outcome::Done)
        }
        Command::ExpireVersions { versions, wall_ms } => expiry::apply(tx, versions, *wall_ms),
        Command::Prune(step) => prune::apply(tx, step),
        Command::MarkHash => Ok(Outcome::Marked { index: at.index }),
        Command::SetLevel { level } => level::set(tx, *level),
        Command::BeginTrash { keep_ms } => Ok(trash::begin(tx, *keep_ms)?),
        Command::GiveUpTrash { entries } => trash_space::give_up(tx, entries),
        Command::AddReplicas { plans } => repair::add(tx, plans),
        Command::ReplicasCreated { server, made } => repair::made(tx, *server, made),
        Command::ReplicasAbandoned { replicas } => repair::give_up(tx, replicas),
        Command::DropReplicas { drops } => repair::drop_surplus(tx, drops),
        Command::DamageSuspected { found } => servers::damage_suspected(tx, found),
        Command::UnknownFound {
            server,
            held,
            keep_ms,
            replicas,
        } => inventory::quarantine_unknown(tx, *server, *held, *keep_ms, replicas),
        Command::UnknownAccepted { server } => Ok(inventory::accept(tx, *server)?),
        Command::DamageDoubted { server, replicas } => inventory::reopen_damage_reports(tx, *server, replicas),
        Command::AdvanceIdCounters { highest, number } => Ok(inventory::advance_id_counters(tx, *highest, *number)?),
        Command::MoveReplicas { moves } => balance::begin(tx, moves),
        Command::Merge(step) => compaction::run(tx, step),
        Command::ExtendUnlinked { file } => Ok(unlinked::extend(tx, *file)?),
        Command::ReclaimEarly { bytes, with_readers } => Ok(unlinked::reclaim_early(tx, *bytes, *with_readers)?),
    };
    if result.is_ok() {
        link_credits::settle(tx)?;
    }
    let (reply, changes) = finish(result, transaction)?;
    batch.absorb(changes);
    Ok(reply)
}

/// Runs a client's command and stores its reply, or returns the stored reply if the command has run before.
fn once(
    batch: &mut Batch<'_>,
    world: ApplyContext,
    sender: Option<&Sender>,
    fields: &CommandFields,
    request: &ClientRequest,
) -> Result<Reply, RowsError> {
    let key = sender.map(|sender| &sender.key);
    // Without a sender the session's owner cannot be checked, so not even a stored reply is returned.
    if key.is_none() && access::keys::policy(batch)?.is_some() {
        return Ok(Reply(Err(Refusal::SenderUnknown)));
    }
    let session = match sessions::admit(batch, world, key, request)? {
        sessions::Admission::New(session) => session,
        sessions::Admission::Ran(reply) => return Ok(reply),
        sessions::Admission::Refused(refusal) => return Ok(Reply(Err(refusal))),
    };
    // Rights are checked after the session, so that the retry of a command that has run still gets its reply.
    let rights = match key {
        Some(key) => match access::keys::standing(batch, key)? {
            Standing::Full => None,
            Standing::Confined(rights) => Some(rights),
            Standing::Revoked => return Ok(Reply(Err(Refusal::KeyRevoked { key: key.clone() }))),
        },
        None => None,
    };
    if let Some(key) = key.filter(|_| rights.is_some() && session.is_first()) {
        let mut tx = Tx::new(world, &*batch);
        match access::holdings::charge(&mut tx, key, key::Held::Session(request.request.session)) {
            Ok(()) => batch.absorb(tx.into_changes()),
            Err(ApplyError::Refused(refusal)) => return Ok(Reply(Err(refusal))),
            Err(ApplyError::Rows(error)) => return Err(error),
        }
    }
    let symlinks = if fields.no_symlinks {
        Symlinks::Refuse
    } else {
        Symlinks::Follow
    };
    let confined = Confined {
        rows: &*batch,
        rights: rights.as_deref(),
        symlinks,
    };
    let is_confined = rights.is_some() || symlinks == Symlinks::Refuse;
    let rows: &dyn Rows = if is_confined { &confined } else { &*batch };
    let observed = delegations::exist(batch)?.then(|| Observed::new(rows));
    let mut tx = Tx::new(world, observed.as_ref().map_or(rows, |observed| observed));
    tx.command = describe(world, sender, fields, request);
    let mut result = client(&mut tx, request);
    if let Some(observed) = &observed {
        result = conflicts::check_command(batch, &mut tx, request, observed.take(), result);
    }
    let (reply, changes) = finish(result, tx)?;
    batch.absorb(changes);
    let mut tx = Tx::new(world, &*batch);
    let reply = sessions::remember(&mut tx, session, request, reply)?;
    let changes = tx.into_changes();
    batch.absorb(changes);
    Ok(reply)
}

/// Describes a client's command for the rules that apply it.
fn describe<'a>(
    world: ApplyContext,
    sender: Option<&'a Sender>,
    fields: &'a CommandFields,
    request: &ClientRequest,
) -> Invocation<'a> {
    let is_copy = matches!(request.op, ClientCommand::Mirror(_) | ClientCommand::Salvage(_));
    let client = Client {
        sender,
        session: request.request.session,
        wall_ms: (world.level >= Added::ChangeTimes.level()).then_some(request.wall_ms),
        umask: fields.umask,
        applies_permissions: world.level >= Added::Permissions.level() && !fields.verbatim && !is_copy,
        claims_files: fields.claims,
        actors: &fields.actors,
        bypasses_trash: fields.bypasses_trash,
    };
    Invocation {
        client: Some(client),
        purpose: match conflicts::only_removes(&request.op) {
            true => Purpose::Removal,
            false => Purpose::Change,
        },
        edit: CurrentEdit::default(),
    }
}

/// Returns the reply to a command that has ended with `result`, and the changes to keep: none if it was refused.
fn finish(result: Result<Outcome, ApplyError>, mut tx: Tx<'_>) -> Result<(Reply, rows::Changes), RowsError> {
    match result {
        Ok(outcome) => {
            for (place, directory) in access::granted_directories::follow_changes(&mut tx)? {
                s3_buckets::bind_to_departed(&mut tx, &place, directory)?;
            }
            public_links::follow_rights(&mut tx)?;
            history::preserve::preserve(&mut tx)?;
            if cfg!(debug_assertions) {
                assertions::consistent(tx.changes());
            }
            Ok((Reply(Ok(outcome)), tx.into_changes()))
        }
        Err(ApplyError::Refused(refusal)) => Ok((Reply(Err(refusal)), rows::Changes::new())),
        Err(ApplyError::Rows(error)) => Err(error),
    }
}

/// Answers a repeated first command: it is harmless if it is of the same cluster.
fn begun(tx: &Tx<'_>, again: &Bootstrap) -> Result<Outcome, ApplyError> {
    if again.cluster == tx.world.cluster.cluster {
        Ok(Outcome::Done)
    } else {
        Err(Refusal::Bootstrapped.into())
    }
}

/// Runs a client's command, with the checks that apply to all of them.
fn client(tx: &mut Tx<'_>, request: &ClientRequest) -> Result<Outcome, ApplyError> {
    locks::holders::check_fence(tx, request)?;
    snapshots::check_written(&request.op)?;
    access::requests::check_command(tx.rows(), &request.op)?;
    let outcome = carry_out(tx, request)?;
    public_links::follow_permissions(tx, &request.op)?;
    link_credits::settle(tx)?;
    if let ClientCommand::Mirror(command) = &request.op {
        totals::check(tx)?;
        mirrors::quota::check(tx, command.end)?;
        return Ok(outcome);
    }
    mirror_guard::check(tx)?;
    totals::check(tx)?;
    quotas::check(tx)?;
    Ok(outcome)
}

/// Calls the function that carries out a client's command.
fn carry_out(tx: &mut Tx<'_>, request: &ClientRequest) -> Result<Outcome, ApplyError> {
    let session = request.request.session;
    let claim = |upload: &Ino, generation: &UploadGeneration| uploads::Owner::new(session, *upload, *generation);
    match &request.op {
        ClientCommand::GrantChunks {
            upload,
            generation,
            placements,
            abandoned,
        } => uploads::grant(tx, claim(upload, generation), placements, abandoned),
        ClientCommand::SealSparse {
            upload,
            generation,
            seals,
            length,
        } => holes::seal(tx, claim(upload, generation), seals, *length),
        ClientCommand::ReserveQuota {
            upload,
            generation,
            length,
        } => uploads::reserve(tx, claim(upload, generation), *length),
        ClientCommand::PatchUpload {
            upload,
            generation,
            changes,
        } => ranges::patch_upload(tx, session, claim(upload, generation), changes),
        ClientCommand::AbortUpload { upload, generation } => upload_end::abort(tx, claim(upload, generation)),
        ClientCommand::Renew { uploads } => uploads::renew(tx, session, uploads),
        ClientCommand::ReportDamage {
            chunk,
            server,
            replica,
            what,
        } => Ok(servers::report_damage(tx, *chunk, *server, *replica, what)?),
        ClientCommand::OpenChunkPool { replicas, placements } => chunk_pools::open(tx, session, *replicas, placements),
        ClientCommand::Restore { what, to } => trash::restore(tx, what, to.as_ref()),
        ClientCommand::EmptyTrash { entries } => trash::empty(tx, entries),
        ClientCommand::CopyExtents {
            upload,
            generation,
            source,
            offset,
            version,
        } => file_copies::add_part(tx, claim(upload, generation), source, *offset, *version),
        ClientCommand::ChangeFile(change) => changes::run(tx, session, change, request.wall_ms),
        ClientCommand::SetCondition { server, change, .. } => conditions::set(tx, *server, *change),
        ClientCommand::SetBalance { runs } => Ok(balance::set(tx, *runs)),
        ClientCommand::CreateSnapshot { path, name } => snapshots::create(tx, path, name, request.wall_ms),
        ClientCommand::RemoveSnapshot { path, name } => snapshots::remove(tx, path, name, request.wall_ms),
        ClientCommand::KeepSnapshots { path, change } => match change {
            SnapshotChange::Schedule(rules) => schedules::set(tx, path, rules, request.wall_ms),
            SnapshotChange::Lock { name, end } => snapshots::lock(tx, path, name, *end, request.wall_ms),
        },
        ClientCommand::OpenSized {
            path,
            options,
            placements,
            room,
        } => uploads::open(tx, session, path, options, placements, *room),
        ClientCommand::ResumeSized {
            path,
            options,
            owner,
            keep_ms,
            length,
        } => {
            let (terms, room) = (resumable::terms(owner, *keep_ms), SizeHint::Whole { length: *length });
            resumable::open(tx, session, path, options, terms, room)
        }
        ClientCommand::SetQuota { path, change } => quotas::set(tx, path, *change),
        ClientCommand::CopyTree(step) => tree_copies::run(tx, session, step, request.wall_ms),
        ClientCommand::Edit(edit) => edits::run(tx, session, edit, request.wall_ms),
        ClientCommand::Salvage(steps) => salvage::run(tx, steps, request.wall_ms),
        ClientCommand::Holder(command) => locks::holders::run(tx, session, command, request.wall_ms),
        ClientCommand::Mirror(command) => mirrors::roles::run(tx, session, command, request.wall_ms),
        ClientCommand::ChangeS3Keys { root, change } => s3_keys::change(tx, root, change, request.wall_ms),
        ClientCommand::ChangePublicLinks(change) => public_links::change(tx, change),
        ClientCommand::Mutate(mutations) => mutations::run(tx, session, mutations, request.wall_ms),
        ClientCommand::WriteBack(command) => write_back_commands::run(tx, session, command, request.wall_ms),
        plain => migrate::plain_commands::run(tx, session, plain, request.wall_ms),
    }
}

/// Writes the first rows of a cluster.
fn begin(batch: &mut Batch<'_>, at: LogAt, bootstrap: &Bootstrap) -> Reply {
    let Bootstrap {
        cluster,
        timeline,
        settings,
        wall_ms,
    } = *bootstrap;
    if !settings_are_sound(&settings) {
        return Reply(Err(Refusal::Settings));
    }
    let since = key::Revision(at.index);
    let mut root = Inode::new(Body::Directory, 0o755, wall_ms, since);
    root.parent.ino = Ino::ROOT;
    let counters = Counters {
        ino: INO_FIRST,
        chunk: 1,
        server: 1,
        replica: 1,
    };
    let facts = Cluster {
        cluster,
        timeline,
        moment_base: 0,
        settings,
    };
    put(batch, &ClusterKey, &facts);
    put(batch, &ClockKey, &Clock::default());
    put(batch, &CountersKey, &counters);
    put(batch, &LevelKey, &Level { level: LEVEL_FIRST });
    put(batch, &InodeKey(Ino::ROOT), &root);
    put(batch, &TotalKey(Ino::ROOT), &Total::default());
    Reply(Ok(Outcome::Done))
}

/// Returns whether the settings that the operator chose are within their limits.
fn settings_are_sound(settings: &Settings) -> bool {
    settings::replicas_fit(settings.replicas)
        && settings::chunk_bytes_fit(settings.chunk_bytes)
        && settings.session_ms > 0
        && settings.upload_lease_ms > 0
}

fn put<K: Key>(batch: &mut Batch<'_>, key: &K, value: &K::Value) {
    use key::Value as _;
    batch.put(key.encode(), value.encode_before_upgrade());
}
