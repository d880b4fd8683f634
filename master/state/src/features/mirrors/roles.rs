//! Creates and removes the ends of mirrors, and changes their roles.

use std::collections::BTreeSet;

use gabion_protocol::access::Right;
use gabion_protocol::ids::SessionId;
use gabion_protocol::keys::is_key_name;
use gabion_protocol::messages::master::mirrors::{
    MIRROR_NAME_BYTES_MAX, MIRRORS_MAX, MirrorAction, MirrorAnswer, MirrorCommand, MirrorEnd, MirrorRole,
    MirrorSnapshot, MirrorState, NewMirror, RoundAction, RoundKind, TakeoverAction,
};
use gabion_protocol::path::FsPath;

use super::bases::Bases;
use super::retained::Start;
use super::takeover::{guests, import, pairing, s3_keys};
use super::{condition, damage, ends, rescue, rounds};
use crate::access::{granted_directories, inodes, room};
use crate::cluster::events;
use crate::features::mirror_guard;
use crate::history::slot::Slot;
use crate::namespace::{displacement, names};
use crate::store::key::{Mirror, MirrorNotes, PendingWork, ReadOnlyTrees, ReadOnlyTreesKey};
use crate::store::refusal::SharedTable;
use crate::store::reply::{MirrorRefusal, Outcome, Refusal};
use crate::store::rows::Rows;
use crate::store::tx::{ApplyError, Tx, at_most};

/// Carries out a command for one end of a mirror.
pub(crate) fn run(
    tx: &mut Tx<'_>,
    session: SessionId,
    command: &MirrorCommand,
    wall_ms: i64,
) -> Result<Outcome, ApplyError> {
    use MirrorRole::{Demoted, Source, Target};
    let (end, action) = (command.end, &command.action);
    let bases = Bases {
        root: end.root,
        wall_ms,
    };
    let mut row = match action {
        MirrorAction::Create(new) => create(tx, end, new, bases)?,
        MirrorAction::Takeover(TakeoverAction::WithdrawS3Key(name)) => {
            inodes::require(tx.rows(), end.root, Right::Write)?;
            return Ok(Outcome::Mirror(MirrorAnswer::Applied(s3_keys::withdraw(
                tx, end.root, name,
            )?)));
        }
        MirrorAction::Offer
        | MirrorAction::Confirm(_)
        | MirrorAction::Withdraw(_)
        | MirrorAction::Report(_)
        | MirrorAction::Takeover(TakeoverAction::Refresh(_)) => ends::find_for_peer(tx.rows(), end)?,
        _ => ends::find(tx.rows(), end)?,
    };
    // Old versions are stored at the top of their versioned directory, so no round may write into a part of one. A source that
    // was already inside one before level 6 still sends its current files.
    let stays_source = row.state.role == Source
        && !matches!(
            action,
            MirrorAction::Create(_) | MirrorAction::Demote | MirrorAction::Reverse { .. }
        );
    if !(stays_source && tx.is_upgraded())
        && !matches!(
            action,
            MirrorAction::Remove | MirrorAction::Attach | MirrorAction::Promote | MirrorAction::Report(_)
        )
        && Slot::of(tx.rows(), &names::absolute(tx.rows(), end.root, &FsPath::root())?)?.is_some()
    {
        return Err(MirrorRefusal::InVersioned.into());
    }
    let (old, known_paths, mut answer) = (row.state.clone(), row.known_paths(), None);
    match (action, old.role) {
        (MirrorAction::Create(_), _) => {}
        (MirrorAction::Remove, _) => remove(tx, &row, bases)?,
        (MirrorAction::Report(observation), _) => condition::record(&mut row, observation),
        (MirrorAction::Allow(key), _) => allow(tx, &mut row, key.as_deref(), wall_ms)?,
        (MirrorAction::AcceptMove, _) => row.notes.paths.clear(),
        (MirrorAction::Repair(replacement), _) => damage::repair(tx, session, (end.root, &old), replacement, &[])?,
        (MirrorAction::RepairWithCopies(replacement, copies), _) => {
            damage::repair(tx, session, (end.root, &old), replacement, copies)?
        }
        (MirrorAction::Takeover(TakeoverAction::Refresh(page)), Source | Demoted) => {
            import::run(tx, (end, &old), page, wall_ms)?
        }
        (MirrorAction::Takeover(action), _) => pairing::run(tx, (end, &old), action, wall_ms)?,
        (MirrorAction::SetMaxLag(ms), _) => row.state.max_lag_ms = *ms,
        (MirrorAction::Offer, Source | Demoted) => {
            if old.offered.is_none() {
                row.state.offered = Some(bases.take_consistent(tx, &old.name)?);
            }
        }
        (MirrorAction::Confirm(snapshot), Source | Demoted) => confirm(tx, &mut row.state, snapshot, bases)?,
        (MirrorAction::Withdraw(snapshot), Source | Demoted) => {
            if let Some(unused) = row.state.offered.take_if(|offered| *offered == *snapshot) {
                bases.release(tx, &unused)?;
            }
        }
        (MirrorAction::Demote, Source | Demoted) => row.state.role = Demoted,
        (MirrorAction::Promote, Target) if old.round.is_some() || old.received.is_none() => {
            return Err(MirrorRefusal::Incomplete.into());
        }
        (MirrorAction::Promote, _) => row.state.role = Source,
        (MirrorAction::Reverse { common, copy }, Source | Demoted) => {
            ends::require_snapshot(&old, common)?;
            confirm(tx, &mut row.state, common, bases)?;
            if let Some(unused) = row.state.offered.take() {
                bases.release(tx, &unused)?;
            }
            let diverged = bases.take_to_keep(tx, "diverged", &old.name)?;
            (row.state.role, row.state.received, row.state.writer) = (Target, Some(copy.clone()), tx.moment().0);
            rounds::begin(tx, &mut row, RoundKind::Rejoin(diverged));
        }
        (MirrorAction::Attach, Target) => (row.state.writer, row.reserved) = (tx.moment().0, Vec::new()),
        (MirrorAction::Round { writer, action }, Target) if *writer == old.writer => match action {
            RoundAction::Import(page) => import::run(tx, (end, &old), page, wall_ms)?,
            _ => {
                if let RoundAction::Begin(snapshot) = action {
                    import::require(tx, (end, &old), snapshot)?;
                }
                answer = rounds::run(tx, session, &mut row, action, bases)?;
            }
        },
        (MirrorAction::Round { .. }, _) => return Err(MirrorRefusal::Superseded.into()),
        (_, role) => return Err(MirrorRefusal::Role(role).into()),
    }
    if row.state.role != old.role {
        condition::forget(&mut row.notes);
    }
    let has_received = old.round.is_some() && row.state.received != old.received;
    if has_received || matches!(action, MirrorAction::Takeover(TakeoverAction::Rehearse(None))) {
        import::admit_waiting(tx, (end, &row.state))?;
    }
    if !matches!(action, MirrorAction::Round { .. }) {
        displacement::remember(tx, end.root, &mut row.notes.paths)?;
        guests::keep_granted_paths(tx, &mut row, known_paths)?;
        pairing::follow_role(tx, (end, &row.state), (action, old.role), wall_ms)?;
    }
    // The other site's versions may be those of a stranger's directory, so no history outlasts a failback.
    let is_failback = matches!(action, MirrorAction::Reverse { .. });
    if is_failback || matches!(action, MirrorAction::Create(new) if new.role == Target) {
        let path = names::absolute(tx.rows(), end.root, &FsPath::root())?;
        granted_directories::suspend_below(tx, &path, is_failback)?;
    }
    tx.set(
        &ends::row_key(end),
        (!matches!(action, MirrorAction::Remove)).then_some(&row),
    );
    if let Some(text) = role_change(action, &old, row.state.role) {
        update_read_only(tx, end)?;
        events::record_for_sender(tx, &text, wall_ms)?;
    }
    Ok(Outcome::Mirror(match answer {
        Some(answer) => answer,
        None => MirrorAnswer::End(Box::new(ends::describe(tx.rows(), end, row.state)?)),
    }))
}

/// Returns the text of an event if `action` has created or removed the end `old`, or has given it a `new` role.
fn role_change(action: &MirrorAction, old: &MirrorState, new: MirrorRole) -> Option<String> {
    let (name, from, to) = (&old.name, old.role.name(), new.name());
    match action {
        MirrorAction::Create(_) => Some(format!("created the mirror {name} with the role {to}")),
        MirrorAction::Remove => Some(format!("removed the mirror {name}, which had the role {from}")),
        _ => (new != old.role).then(|| format!("changed the role of the mirror {name} from {from} to {to}")),
    }
}

fn create(tx: &mut Tx<'_>, end: MirrorEnd, new: &NewMirror, bases: Bases) -> Result<Mirror, ApplyError> {
    inodes::require(tx.rows(), end.root, Right::Manage)?;
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    if !(1..=MIRROR_NAME_BYTES_MAX).contains(&new.name.len()) || !new.name.bytes().all(is_allowed) {
        return Err(MirrorRefusal::Name.into());
    }
    let path = names::absolute(tx.rows(), end.root, &FsPath::root())?;
    names::find_directory(tx.rows(), &path)?;
    mirror_guard::refuse_in_rehearsal(tx.rows(), end.root)?;
    let others = ends::all(tx.rows())?;
    at_most(others.len() + 1, MIRRORS_MAX)?;
    let own = |_: &_| room::count_own(tx.rows(), others.iter().map(|(other, _)| other.root));
    room::require(tx, SharedTable::Mirrors, (others.len(), MIRRORS_MAX), own)?;
    if others
        .iter()
        .any(|(other, state)| state.name == new.name && (other.id != end.id || state.role == new.role))
    {
        return Err(MirrorRefusal::NameTaken.into());
    }
    if others.iter().any(|(other, _)| *other == end) {
        return Err(MirrorRefusal::Overlap.into());
    }
    // An end always has a snapshot, so its directory cannot be removed.
    let base = bases.take_consistent(tx, &new.name)?;
    if new.role == MirrorRole::Target && !base.is_empty() {
        if !new.adopts {
            return Err(Refusal::NotEmpty { path }.into());
        }
        bases.take_to_keep(tx, "diverged", &new.name)?;
    }
    let state = MirrorState {
        name: new.name.clone(),
        role: new.role,
        peer: new.peer.clone(),
        max_lag_ms: new.max_lag_ms,
        base,
        received: None,
        offered: None,
        round: None,
        writer: 0,
    };
    Ok(Mirror {
        state,
        reserved: Vec::new(),
        swept: None,
        notes: MirrorNotes::default(),
        pending: PendingWork::default(),
        granted_paths: BTreeSet::new(),
    })
}

fn allow(tx: &mut Tx<'_>, row: &mut Mirror, key: Option<&str>, wall_ms: i64) -> Result<(), ApplyError> {
    if !key.is_none_or(is_key_name) {
        return Err(Refusal::KeyName.into());
    }
    row.notes.allowed_key = key.map(str::to_owned);
    let key = key.map_or_else(|| "no key".to_owned(), |key| format!("the key {key}"));
    let text = format!(
        "allowed {key} to copy from the mirror {} with read access",
        row.state.name
    );
    Ok(events::record_for_sender(tx, &text, wall_ms)?)
}

fn remove(tx: &mut Tx<'_>, Mirror { state, notes, .. }: &Mirror, bases: Bases) -> Result<(), ApplyError> {
    // In the middle of a round, only the snapshots hold a consistent state.
    if state.can_roll_back() {
        rescue::cancel(tx, bases.root)?;
        for snapshot in state.snapshots() {
            Start::new(snapshot, bases, false).lock(tx, notes.rescue.harmed_until)?;
        }
        let start = state.rolls_back_from().unwrap_or(&state.base);
        return Ok(Start::new(start, bases, false).keep_all(tx)?);
    }
    state.snapshots().try_for_each(|snapshot| bases.release(tx, snapshot))
}

/// Makes `snapshot` the base if it is on offer. A late confirmation from a superseded process therefore changes nothing.
fn confirm(
    tx: &mut Tx<'_>,
    state: &mut MirrorState,
    snapshot: &MirrorSnapshot,
    bases: Bases,
) -> Result<(), ApplyError> {
    if let Some(new) = state.offered.take_if(|offered| *offered == *snapshot) {
        bases.release(tx, &std::mem::replace(&mut state.base, new))?;
        state.received = None;
    }
    Ok(())
}

/// Stores the list of read-only directories after the role of `end` has changed.
fn update_read_only(tx: &mut Tx<'_>, end: MirrorEnd) -> Result<(), ApplyError> {
    let all = ends::all(tx.rows())?.into_iter();
    let all = Vec::from_iter(all.map(|(end, state)| (end, state.role != MirrorRole::Source)));
    if let Some(own) = all.iter().find(|(other, _)| *other == end) {
        for other in all.iter().filter(|other| *other != own) {
            check_apart(tx.rows(), *own, *other)?;
            check_apart(tx.rows(), *other, *own)?;
        }
    }
    let read_only = all.iter().filter(|(_, is_read_only)| *is_read_only);
    let trees = ReadOnlyTrees(read_only.map(|(end, _)| end.root).collect());
    tx.set(&ReadOnlyTreesKey, (!trees.0.is_empty()).then_some(&trees));
    Ok(())
}

/// Refuses `inner` at or below `outer` if a mirror would then copy itself, or change the directory of another. Each end comes with
/// whether it is read-only. A target may be the source of a further mirror.
fn check_apart(rows: &dyn Rows, inner: (MirrorEnd, bool), outer: (MirrorEnd, bool)) -> Result<(), ApplyError> {
    let ((inner, is_inner_read_only), (outer, is_outer_read_only)) = (inner, outer);
    let conflicts = inner.id == outer.id || is_outer_read_only && (is_inner_read_only || inner.root != outer.root);
    if conflicts && mirror_guard::any_within(rows, vec![inner.root], &[outer.root].into())? {
        return Err(MirrorRefusal::Overlap.into());
    }
    Ok(())
}
