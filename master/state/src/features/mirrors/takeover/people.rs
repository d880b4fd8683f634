//! The people whom the other site's keys sign in, their groups, and all whom that site has revoked.
//!
//! A person works through the guest that signs them in, so the console needs no other key than at home. A revocation is copied, and
//! not merely followed by an absence: the person may belong to a group, or own credentials at this site.

use std::collections::BTreeMap;

use gabion_protocol::keys::{Identity, guest_home, guest_tag, split_delegate};
use gabion_protocol::messages::master::mirrors::{Item, ItemKey, ItemKind, ItemPage, Omission, SentPin};
use gabion_protocol::messages::master::{DefaultAccess, KeyInfo, ProviderAccount, Verdict};

use super::source::{Candidates, Source};
use super::{guests, table};
use crate::access::{delegates, keys, owners, tenures};
use crate::features::locks::holders;
use crate::features::name_pins::{self, Mover};
use crate::store::key::{self, AccountPinKey, Key as _, KeyRestriction, KeyUsesKey, Takeover, TakeoverKey};
use crate::store::rows::{Rows, RowsError};
use crate::store::tx::{ApplyError, Tx};

/// The name of [`Item::HasPeople`]. No key has it, and it comes before all their names.
const MARKER: &str = "+";

/// Returns the first item of each page that lists people.
pub(super) fn marker() -> (ItemKey, Item) {
    ((ItemKind::Key, MARKER.to_owned()), Item::HasPeople)
}

/// Returns whether the pages that have arrived for the takeover `row` list people.
pub(super) fn are_listed(rows: &dyn Rows, row: &TakeoverKey) -> Result<bool, RowsError> {
    Ok(key::get(rows, &table::item_key(row, ItemKind::Key, MARKER))?.is_some())
}

/// Returns the item for a `key` that is revoked, or is a delegate.
pub(super) fn item(source: &Source<'_>, key: &KeyInfo, default: DefaultAccess) -> Result<Option<Item>, RowsError> {
    let home = guest_home(&key.identity.id).map(|(_, tag)| tag);
    if !source.has_people || home == Some(source.row.tag) {
        return Ok(None);
    }
    // The S3 keys of a person need the provider's verdict at both sites, even if their console cannot use this directory.
    let pin = delegates::pin(source.rows, &key.identity)?
        .filter(|_| home.is_none())
        .map(|pin| match pin.is_refused {
            true => (pin.account, Verdict::Refused, pin.since),
            false => (pin.account, Verdict::Confirmed, pin.since),
        });
    let Some((issuer, _)) = split_delegate(&key.identity.id).filter(|_| !key.is_revoked) else {
        return Ok(home.is_none().then_some(Item::Revoked(pin)));
    };
    let limit = keys::restriction(source.rows, &owners::client(issuer))?;
    let can_sign_in = !limit.is_revoked
        && limit
            .into_working_grants()
            .map_or(default == DefaultAccess::Full, |grants| {
                !guests::clipped(&source.path, &grants).is_empty()
            });
    // The grants of `key` may come from groups, which the person can leave.
    let own = keys::restriction(source.rows, &key.identity)?
        .into_working_grants()
        .unwrap_or_default();
    let grants = guests::clipped(&source.path, if can_sign_in { &own } else { &[] });
    Ok((pin.is_some() || !grants.is_empty()).then_some(match home {
        Some(_) => Item::Omitted(Omission::Guest),
        None => Item::Delegate { grants, pin },
    }))
}

/// Returns the item for this site's endings of the person behind the console user `name`, if there are any. It covers all consoles, because
/// the move of one pin can move the others.
pub(super) fn endings(source: &Source<'_>, name: &str) -> Result<Option<Item>, RowsError> {
    let (user, site, mut found) = (owners::client(name), guest_tag(source.cluster), Vec::new());
    if user.is_delegate() && guest_home(name).is_none_or(|(_, tag)| tag == source.row.tag) {
        let users = delegates::all_pins(source.rows, &user)?
            .into_iter()
            .map(|(user, _)| user);
        for holder in users.chain([tenures::whole(&user)]) {
            let ending = tenures::stored(source.rows, &holder)?.tenure.remove(&site);
            found.extend(ending.map(|ending| (name_there(source, holder), ending)));
        }
    }
    Ok((!found.is_empty()).then_some(Item::Endings(found)))
}

/// Returns the name that `person` has at the other site.
pub(super) fn name_there(source: &Source<'_>, person: Identity) -> Identity {
    match guest_home(&person.id) {
        Some((id, tag)) if tag == source.row.tag => Identity { id, ..person },
        Some(_) => person,
        None => person.as_guest(source.cluster),
    }
}

/// Applies the endings and the revocations of `page`.
pub(super) fn end(
    tx: &mut Tx<'_>,
    (row, takeover): (&TakeoverKey, &Takeover),
    page: &ItemPage,
) -> Result<(), RowsError> {
    let mut has_endings = false;
    for (_, item) in &page.items {
        let Item::Endings(endings) = item else { continue };
        for (holder, ending) in endings {
            if guest_home(&holder.id).is_none_or(|(_, tag)| tag == row.tag && takeover.accepts_keys) {
                tenures::record(tx, holder, row.tag, *ending)?;
                has_endings = true;
            }
        }
    }
    if has_endings {
        owners::sweep(tx)?;
    }
    revoke(tx, takeover, page)
}

/// Revokes the guests that are revoked in `page`. It skips the keys that have never had anything at this site.
fn revoke(tx: &mut Tx<'_>, takeover: &Takeover, page: &ItemPage) -> Result<(), RowsError> {
    let revoked = Vec::from_iter(page.items.iter().filter(|(_, item)| matches!(item, Item::Revoked(_))));
    if revoked.is_empty() || !takeover.accepts_keys {
        return Ok(());
    }
    let with_s3_keys = owners::with_s3_keys(tx.rows())?;
    for ((_, name), _) in revoked {
        let guest = guests::holder(takeover, name);
        let own = keys::restriction(tx.rows(), &guest)?;
        let is_known = guest.is_delegate()
            || own != KeyRestriction::default()
            || with_s3_keys.contains(&guest)
            || tx.get(&KeyUsesKey(guest.clone()))?.is_some();
        if is_known && !own.is_revoked {
            holders::end_all(tx, |holder| holder.key == guest)?;
            guests::change(tx, &guest, |restriction| restriction.is_revoked = true)?;
        }
    }
    Ok(())
}

pub(super) fn pin_of(item: Option<&Item>) -> Option<&SentPin> {
    match item {
        Some(Item::Delegate { pin, .. }) => pin.as_ref(),
        _ => None,
    }
}

/// Changes the pin of the guest `name` as the other site has, from `old` to `new`.
pub(super) fn update_pin(
    tx: &mut Tx<'_>,
    takeover: &Takeover,
    name: &str,
    old: Option<&SentPin>,
    new: Option<&SentPin>,
) -> Result<(), ApplyError> {
    let Some(sent @ (account, verdict, _)) = new.filter(|_| old != new) else {
        return Ok(());
    };
    let guest = guests::holder(takeover, name);
    let own = delegates::pin(tx.rows(), &guest)?;
    // The pin may have arrived before, through another mirror or an earlier takeover.
    let known = own.as_ref().and_then(|own| own.at_home.as_ref());
    if known == Some(sent) {
        return Ok(());
    }
    let has_moved = old.into_iter().chain(known).all(|(former, ..)| former != account);
    // An empty subject is the other site's answer to a move at this one.
    if has_moved && own.is_some() && !account.subject.is_empty() {
        name_pins::move_to(tx, &guest, account, Mover::OtherSite)?;
    }
    name_pins::record(tx, &guest, account, *verdict)?;
    let row = AccountPinKey(guest);
    let mut pin = tx.require(&row)?;
    pin.at_home = Some(sent.clone());
    tx.put(&row, &pin);
    Ok(())
}

/// Lists the accounts that have ended or were first pinned at this site, for the guests whose names come `after` one.
pub(super) fn account_changes(source: &Source<'_>, after: &str) -> Result<Candidates, RowsError> {
    let mut found = BTreeMap::new();
    for (AccountPinKey(person), own) in key::scan_prefix(source.rows, AccountPinKey::ALL, usize::MAX)? {
        let is_listed =
            |(name, tag): &(String, u32)| source.has_people && *tag == source.row.tag && name.as_str() > after;
        let Some((name, _)) = guest_home(&person.id).filter(is_listed) else {
            continue;
        };
        let item = match own.at_home {
            Some((account, verdict, _)) => {
                let has_lost_name = own.account != account;
                let has_ended = has_lost_name || own.is_refused && verdict == Verdict::Confirmed;
                has_ended.then_some(Item::AccountWithdrawal { account, has_lost_name })
            }
            None if own.is_refused => Some(Item::NewPin(own.account, Verdict::Refused)),
            None => Some(Item::NewPin(own.account, Verdict::Confirmed)),
        };
        found.insert(name, item);
    }
    Ok(Vec::from_iter(found))
}

/// Pins the `name` of this cluster's person, unless it has an account. That opens nothing, because any account could take such a name.
pub(super) fn adopt_pin(
    tx: &mut Tx<'_>,
    name: &str,
    account: &ProviderAccount,
    verdict: Verdict,
) -> Result<(), ApplyError> {
    let person = owners::client(name);
    if person.is_delegate()
        && delegates::pin(tx.rows(), &person)?.is_none()
        && !name_pins::is_taken(tx.rows(), &person, account)?
    {
        name_pins::record(tx, &person, account, verdict)?;
    }
    Ok(())
}

/// Ends the `account` of this cluster's person `name`. The other site must not choose who gets their grants here, so a name that the
/// account has lost belongs to nobody until an operator pins it.
pub(super) fn apply_withdrawal(
    tx: &mut Tx<'_>,
    name: &str,
    account: &ProviderAccount,
    has_lost_name: bool,
) -> Result<(), ApplyError> {
    let person = owners::client(name);
    if delegates::pin(tx.rows(), &person)?.is_none_or(|pin| pin.account != *account) {
        return Ok(());
    }
    let (issuer, subject) = (account.issuer.clone(), String::new());
    match has_lost_name {
        true => name_pins::move_to(tx, &person, &ProviderAccount { issuer, subject }, Mover::OtherSite).map(drop),
        false => name_pins::record(tx, &person, account, Verdict::Refused).map(drop),
    }
}

/// Returns the key that signs the delegate `name` in, unless the takeover `row` has it.
pub(super) fn missing_issuer<'a>(
    rows: &dyn Rows,
    row: &TakeoverKey,
    name: &'a str,
) -> Result<Option<&'a str>, RowsError> {
    let Some((issuer, _)) = split_delegate(name) else {
        return Ok(None);
    };
    let taken = key::get(rows, &table::item_key(row, ItemKind::Key, issuer))?.unwrap_or_default();
    Ok((!matches!(taken.admitted(), Some(Item::Key { .. }))).then_some(issuer))
}
