//! Stores the items that an end receives. Withdrawals count at once. New access and settings count when their round is
//! complete, because they are meant for the files of that round.

use std::collections::BTreeMap;

use gabion_protocol::access::DirectoryGrant;
use gabion_protocol::messages::master::mirrors::{
    Item, ItemKind, ItemPage, MirrorEnd, MirrorPeer, MirrorRole, MirrorSnapshot, MirrorState, Omission, SealedPage,
    TAKEOVER_ITEMS_MAX,
};

use super::{guests, people, s3_keys, table};
use crate::features::mirrors::ends;
use crate::store::key::{self, Taken, TakenKey, Takeover, TakeoverKey};
use crate::store::reply::{MirrorRefusal, Refusal};
use crate::store::rows::RowsError;
use crate::store::tx::{ApplyError, Tx, at_most};

/// Refuses to begin the round for `snapshot` before its items have arrived. Otherwise a promotion could revive withdrawn access.
pub(in crate::features::mirrors) fn require(
    tx: &Tx<'_>,
    (end, state): (MirrorEnd, &MirrorState),
    snapshot: &MirrorSnapshot,
) -> Result<(), ApplyError> {
    match table::paired(tx.rows(), end, state)? {
        Some(takeover) if takeover.imported != Some(snapshot.revision) => Err(MirrorRefusal::ItemsMissing.into()),
        _ => Ok(()),
    }
}

/// Replaces the items in the range of a page.
pub(in crate::features::mirrors) fn run(
    tx: &mut Tx<'_>,
    (end, state): (MirrorEnd, &MirrorState),
    sealed: &SealedPage,
    wall_ms: i64,
) -> Result<(), ApplyError> {
    let row = table::row_key(end, state);
    let mut takeover = table::paired(tx.rows(), end, state)?.ok_or(MirrorRefusal::NotPaired)?;
    let own = MirrorPeer {
        cluster: tx.world.cluster.cluster,
        root: end.root,
    };
    let page = takeover.pairing.as_ref().and_then(|(_, secret)| sealed.open(secret));
    let has_people = page
        .as_ref()
        .is_some_and(|page| page.items.first() == Some(&people::marker()));
    // The masters of the previous release cannot read such a page.
    let page = page.filter(|page| page.to == own && (tx.is_upgraded() || !has_people));
    let page = page.ok_or(MirrorRefusal::NotPaired)?;
    let (received, is_target) = (table::received(state), state.role == MirrorRole::Target);
    let continues = |after| takeover.progress.as_ref() == Some(&(page.snapshot, after));
    // An older page would undo withdrawals, and one without people would hide some.
    let is_in_order = Some(page.age) >= takeover.newest
        && page.after.clone().is_none_or(continues)
        && (has_people || !people::are_listed(tx.rows(), &row)?);
    if state.round.is_some() || page.has_only_keys == is_target || !is_in_order {
        return Err(Refusal::OutOfOrder.into());
    }
    (takeover.newest, takeover.round_began) = (Some(page.age), tx.moment().0);
    takeover.had_round = takeover.has_settings(received);
    guests::follow_move(tx, &row, &mut takeover)?;
    if has_people && page.after.is_none() {
        s3_keys::add_guests_to_all(tx)?;
    }
    people::end(tx, (&row, &takeover), &page)?;
    let former_paths = tx.require(&ends::row_key(end))?.known_paths();
    let (mut places, mut dormant) = (existing(tx, &row, &page, has_people)?, BTreeMap::new());
    for ((kind, name), item) in &page.items {
        match item {
            Item::KeyWithdrawal { is_revoked, reduced } => {
                let roots = (&takeover.path, former_paths.as_slice());
                guests::apply_withdrawal(tx, roots, name, (*is_revoked, reduced), wall_ms)?;
            }
            Item::AccountWithdrawal { account, has_lost_name } => {
                people::apply_withdrawal(tx, name, account, *has_lost_name)?
            }
            Item::NewPin(account, verdict) => people::adopt_pin(tx, name, account, *verdict)?,
            Item::S3KeyName => s3_keys::remember(tx, (&row, &takeover), name)?,
            Item::DormantGrants(grants) => {
                // A key whose grants have all been dormant from the start has neither an item nor a row yet.
                let place = table::item_key(&row, *kind, name);
                places.entry(place.clone()).or_default();
                dormant.insert(place, grants.as_slice());
            }
            Item::Revoked(pin) if takeover.accepts_keys => people::update_pin(tx, &takeover, name, None, pin.as_ref())?,
            Item::Revoked(_) | Item::Endings(_) => {}
            Item::HasPeople if page.after.is_some() => {}
            Item::S3Withdrawal(number) => s3_keys::apply_withdrawal(tx, (&row, &takeover), name, *number, wall_ms)?,
            _ => {
                let is_key = matches!(item, Item::Key { .. } | Item::Delegate { .. }) || item.s3_key().is_some();
                let item = if is_key && !takeover.accepts_keys {
                    Item::Omitted(Omission::NotAccepted)
                } else {
                    item.clone()
                };
                places.entry(table::item_key(&row, *kind, name)).or_default().1 = Some(item);
            }
        }
    }
    // Keys that have changed since the snapshot may be meant for later files, so they await a later round.
    let keys_await = (is_target && tx.is_upgraded()).then_some(page.snapshot.max(page.age.1));
    for (place, (old, new)) in places {
        let new = new.filter(|new| is_target || !is_new_s3_key(old.as_ref(), new));
        let before = old.as_ref().and_then(|old| old.item.as_ref());
        people::update_pin(
            tx,
            &takeover,
            &place.name,
            people::pin_of(before),
            people::pin_of(new.as_ref()),
        )?;
        replace(
            tx,
            &mut takeover,
            &place,
            (old, new, dormant.get(&place).copied().unwrap_or_default()),
            (page.snapshot, received),
            keys_await,
        )?;
    }
    if page.until.is_none() {
        at_most(
            usize::try_from(takeover.items).unwrap_or(usize::MAX),
            TAKEOVER_ITEMS_MAX,
        )?;
        takeover.imported = if is_target {
            Some(page.snapshot)
        } else {
            takeover.imported
        };
    }
    takeover.progress = page.until.map(|until| (page.snapshot, until));
    tx.put(&row, &takeover);
    Ok(())
}

/// The rows in the range of a page, each with the item that the page has for it.
type Places = BTreeMap<TakenKey, (Option<Taken>, Option<Item>)>;

fn existing(tx: &Tx<'_>, row: &TakeoverKey, page: &ItemPage, has_people: bool) -> Result<Places, RowsError> {
    let after = |(kind, name): &(ItemKind, String)| key::after(&table::item_key(row, *kind, name));
    let from = after(page.after.as_ref().unwrap_or(&(ItemKind::Key, String::new())));
    let end = TakenKey {
        kind: match page.has_only_keys {
            true if ItemKind::S3Key.is_sent_by_target(has_people) => ItemKind::S3Key as u8 + 1,
            true => ItemKind::Key as u8 + 1,
            false => u8::MAX,
        },
        ..table::item_key(row, ItemKind::Key, "")
    };
    let to = page.until.as_ref().map_or_else(|| key::after(&end), after);
    let found = key::scan::<TakenKey>(tx.rows(), &from, &to, usize::MAX)?;
    Ok(found
        .into_iter()
        .map(|(place, old)| (place, (Some(old), None)))
        .collect())
}

/// Stores the `new` item that has arrived for the source's `snapshot`, and that lacks the `dormant` grants. The target has the files of
/// the snapshot at `received`. New access waits for the one at `keys_await`, if that is given.
fn replace(
    tx: &mut Tx<'_>,
    takeover: &mut Takeover,
    place: &TakenKey,
    (old, new, dormant): (Option<Taken>, Option<Item>, &[DirectoryGrant]),
    (snapshot, received): (u64, Option<u64>),
    keys_await: Option<u64>,
) -> Result<(), RowsError> {
    let before = old.clone().unwrap_or_default();
    let is_key = place.kind == ItemKind::Key as u8;
    let (current, awaited) = match keys_await {
        _ if !is_key && place.kind != ItemKind::S3Key as u8 => (before.as_of(received).cloned(), snapshot),
        Some(awaited) => (without_new_access(before.admitted(), new.as_ref()), awaited),
        None => (new.clone(), snapshot),
    };
    let items = (current.as_ref(), new.as_ref());
    let withheld = guests::withheld(tx.rows(), (&*takeover, place.name.as_str()), &before, items, dormant)?;
    if is_key && before.admitted() != current.as_ref() {
        let change = (before.admitted(), current.as_ref());
        guests::update(tx, takeover, &place.name, change, &before.withheld)?;
    }
    let waits = current != new;
    // An S3 key keeps its number when it changes, and a row that has outlasted its takeover has nothing else.
    let [was, is] = [&before.item, &new].map(|item| item.as_ref().and_then(Item::s3_key).map(|(number, _)| number));
    let is_same = was == is && (tx.is_upgraded() || is_same_s3_key(before.item.as_ref(), new.as_ref()));
    let taken = Taken {
        is_withdrawn: before.is_withdrawn && is_same,
        item: new,
        awaits: waits.then_some(awaited),
        former: current.filter(|_| waits),
        replaced: None,
        withheld,
    };
    let taken =
        Some(taken).filter(|taken| taken.item.is_some() || taken.former.is_some() || !taken.withheld.is_empty());
    takeover.items = (takeover.items + u64::from(taken.is_some())).saturating_sub(u64::from(old.is_some()));
    if taken != old {
        tx.set(place, taken.as_ref());
    }
    Ok(())
}

/// Returns whether `new` is an S3 key that `old` has not admitted. A source takes none, because it lacks the bucket settings for it.
fn is_new_s3_key(old: Option<&Taken>, new: &Item) -> bool {
    let known = old.and_then(Taken::admitted).and_then(Item::s3_key);
    new.s3_key()
        .is_some_and(|(number, _)| known.is_none_or(|(known, _)| known != number))
}

/// Returns whether two items differ at most in their owner.
fn is_same_s3_key(old: Option<&Item>, new: Option<&Item>) -> bool {
    old.and_then(Item::s3_key) == new.and_then(Item::s3_key)
}

/// Returns the part of the key `new` that allows nothing beyond the key `old`.
fn without_new_access(old: Option<&Item>, new: Option<&Item>) -> Option<Item> {
    let mut item = new?.clone();
    let is_allowed = match &mut item {
        Item::Key { grants, .. } => {
            *grants = guests::common_grants(old, grants);
            !grants.is_empty()
        }
        Item::Delegate { grants, .. } => {
            *grants = guests::common_grants(old, grants);
            true
        }
        Item::S3Key { .. } | Item::OwnedS3Key { .. } => is_same_s3_key(old, new),
        _ => true,
    };
    is_allowed.then_some(item)
}

/// Admits the access that has waited for the last complete round. The copy of a rehearsal has older files, so the access also waits
/// for the end of a rehearsal.
pub(in crate::features::mirrors) fn admit_waiting(
    tx: &mut Tx<'_>,
    (end, state): (MirrorEnd, &MirrorState),
) -> Result<(), RowsError> {
    let Some(takeover) = table::paired(tx.rows(), end, state)?.filter(|takeover| takeover.rehearsal.is_none()) else {
        return Ok(());
    };
    for kind in [ItemKind::Key, ItemKind::S3Key] {
        for (place, mut taken) in table::items(tx.rows(), &table::row_key(end, state), kind)? {
            if taken
                .awaits
                .take_if(|awaited| Some(*awaited) == table::received(state))
                .is_some()
            {
                let former = taken.former.take();
                let change = (former.as_ref(), taken.item.as_ref());
                guests::update(tx, &takeover, &place.name, change, &taken.withheld)?;
                guests::release(&mut taken);
                tx.put(&place, &taken);
            }
        }
    }
    Ok(())
}
