//! The people whom the other site's keys sign in, their groups, and all whom that site has revoked.
//!
//! A person works through the guest that signs them in, so the console needs no other key than at home. A revocation is copied, and
//! not merely followed by an absence: the person may belong to a group, or own credentials at this site.

use std::collections::BTreeMap;

use gabion_protocol::keys::{Identity, guest_home, split_delegate};
use gabion_protocol::messages::master::mirrors::{Item, ItemKey, ItemKind, ItemPage, Omission};
use gabion_protocol::messages::master::{DefaultAccess, KeyInfo, ProviderAccount, Verdict};

use super::source::{Candidates, Source};
use super::{guests, table};
use crate::access::{delegates, keys, owners};
use crate::features::locks::holders;
use crate::features::name_pins;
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
    let Some((issuer, _)) = split_delegate(&key.identity.id).filter(|_| !key.is_revoked) else {
        return Ok(home.is_none().then_some(Item::Revoked));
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
    let pin = delegates::pin(source.rows, &key.identity)?.map(|pin| match pin.is_refused {
        true => (pin.account, Verdict::Refused),
        false => (pin.account, Verdict::Confirmed),
    });
    // The S3 keys of a person need the provider's verdict, even if their console cannot use this directory.
    let needs_pin = can_sign_in || home.is_none() && source.takeover.s3.is_some();
    Ok(
        (needs_pin && pin.is_some() || !grants.is_empty()).then_some(match home {
            Some(_) => Item::Omitted(Omission::Guest),
            None => Item::Delegate { grants, pin },
        }),
    )
}

/// Returns the name that `person` has at the other site.
pub(super) fn name_there(source: &Source<'_>, person: Identity) -> Identity {
    match guest_home(&person.id) {
        Some((id, tag)) if tag == source.row.tag => Identity { id, ..person },
        Some(_) => person,
        None => person.as_guest(source.cluster),
    }
}

/// Revokes the guests that are revoked in `page`. It skips the keys that have never had anything at this site.
pub(super) fn revoke(tx: &mut Tx<'_>, takeover: &Takeover, page: &ItemPage) -> Result<(), RowsError> {
    let revoked = Vec::from_iter(page.items.iter().filter(|(_, item)| *item == Item::Revoked));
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

fn pin_of(item: Option<&Item>) -> Option<&(ProviderAccount, Verdict)> {
    match item {
        Some(Item::Delegate { pin, .. }) => pin.as_ref(),
        _ => None,
    }
}

/// Changes the pin of the guest `name` as the other site has, from the item `old` to `new`.
pub(super) fn update_pin(
    tx: &mut Tx<'_>,
    takeover: &Takeover,
    name: &str,
    old: Option<&Item>,
    new: Option<&Item>,
) -> Result<(), ApplyError> {
    let Some(sent @ (account, verdict)) = pin_of(new).filter(|new| pin_of(old) != Some(*new)) else {
        return Ok(());
    };
    let guest = guests::holder(takeover, name);
    let own = delegates::pin(tx.rows(), &guest)?;
    // The pin may have arrived before, through another mirror or an earlier takeover.
    let known = own.as_ref().and_then(|own| own.at_home.as_ref());
    if known == Some(sent) {
        return Ok(());
    }
    let has_moved = pin_of(old)
        .into_iter()
        .chain(known)
        .all(|(former, _)| former != account);
    // An empty subject is the other site's answer to a move at this one.
    if has_moved && own.is_some() && !account.subject.is_empty() {
        let ended = name_pins::move_to(tx, &guest, account)?;
        // A promoted site does not learn which S3 keys are left.
        if takeover.is_active {
            for owner in &ended {
                owners::withdraw_guest_keys(tx, owner)?;
            }
        }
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
            Some((account, verdict)) => {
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
        true => name_pins::move_to(tx, &person, &ProviderAccount { issuer, subject }).map(drop),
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
