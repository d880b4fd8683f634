//! Pins the name of a console user to an account at their provider, and records when that provider refuses them.
//!
//! Invariants: only an operator gives a name to another account, even at another console. Whatever a person has held before
//! [`AccountPin::since`] never works again.

use std::collections::BTreeSet;

use gabion_protocol::health::Event;
use gabion_protocol::keys::Identity;
use gabion_protocol::limits::PROVIDER_ACCOUNT_BYTES_MAX;
use gabion_protocol::messages::master::{PinState, ProviderAccount, Verdict};

use crate::access::{delegates, keys, owners, tenures};
use crate::cluster::events::{self, HealthChange};
use crate::store::key::{AccountPin, AccountPinKey, MembershipKey};
use crate::store::reply::{Outcome, Refusal};
use crate::store::rows::{Rows, RowsError};
use crate::store::tx::{ApplyError, Tx, at_most};

/// Returns what a console must know about `person`.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn state(rows: &dyn Rows, person: &Identity) -> Result<PinState, RowsError> {
    Ok(PinState {
        since: since(rows, person)?,
        account: account_of(rows, person)?,
        is_ended: keys::standing(rows, person)? == keys::Standing::Revoked,
    })
}

/// Returns the revision before which the sessions and links of `person` have ended.
pub(crate) fn since(rows: &dyn Rows, person: &Identity) -> Result<u64, RowsError> {
    let pinned = delegates::pin(rows, person)?.map_or(0, |pin| pin.since);
    Ok(pinned.max(tenures::stored(rows, person)?.since))
}

/// Returns the account that has the name of `person`. Until it is pinned at their console, the other consoles decide. If those
/// disagree, the subject is empty, so the name belongs to nobody.
fn account_of(rows: &dyn Rows, person: &Identity) -> Result<Option<ProviderAccount>, RowsError> {
    if let Some(own) = delegates::pin(rows, person)? {
        return Ok(Some(own.account));
    }
    let accounts = delegates::all_pins(rows, person)?
        .into_iter()
        .map(|(_, pin)| pin.account);
    Ok(accounts.reduce(|mut first, other| {
        if first != other {
            first.subject.clear();
        }
        first
    }))
}

/// Returns whether the name of `person` belongs to another account than this one.
pub(crate) fn is_taken(rows: &dyn Rows, person: &Identity, account: &ProviderAccount) -> Result<bool, RowsError> {
    Ok(account_of(rows, person)?.is_some_and(|pinned| pinned != *account))
}

fn is_news(pin: Option<&AccountPin>, account: &ProviderAccount, verdict: Verdict) -> bool {
    pin.is_none_or(|pin| pin.account == *account && pin.is_refused != (verdict == Verdict::Refused))
}

/// Returns the console users whose pins change if the console of `person` reports a `verdict` about `account`. A confirmation counts for
/// all consoles, because the one that has reported the refusal may be gone.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn concerned(
    rows: &dyn Rows,
    person: &Identity,
    account: &ProviderAccount,
    verdict: Verdict,
) -> Result<BTreeSet<Identity>, RowsError> {
    let mut found = BTreeSet::new();
    if is_taken(rows, person, account)? {
        return Ok(found);
    }
    if is_news(delegates::pin(rows, person)?.as_ref(), account, verdict) {
        found.insert(person.clone());
    }
    if verdict == Verdict::Confirmed {
        let pins = delegates::all_pins(rows, person)?.into_iter();
        found.extend(pins.filter_map(|(user, pin)| is_news(Some(&pin), account, verdict).then_some(user)));
    }
    Ok(found)
}

/// Records what the console of `person` reports about the `account` that uses their name.
pub(crate) fn report(
    tx: &mut Tx<'_>,
    person: &Identity,
    account: &ProviderAccount,
    verdict: Verdict,
) -> Result<Outcome, ApplyError> {
    for user in concerned(tx.rows(), person, account, verdict)? {
        record(tx, &user, account, verdict)?;
    }
    Ok(Outcome::Done)
}

/// Records what the provider has said about `account` in the pin of `person` alone.
pub(crate) fn record(
    tx: &mut Tx<'_>,
    person: &Identity,
    account: &ProviderAccount,
    verdict: Verdict,
) -> Result<Outcome, ApplyError> {
    let old = delegates::pin(tx.rows(), person)?;
    if is_news(old.as_ref(), account, verdict) {
        let is_refused = verdict == Verdict::Refused;
        let since = match is_refused {
            true => end_sessions(tx, person)?,
            false => old.map_or(0, |old| old.since),
        };
        store(tx, person, account, since, is_refused)?;
    }
    Ok(Outcome::Done)
}

/// Gives the name of `person` to `account` for the operator `by`, and stores `event` if anything has changed.
pub(crate) fn assign(
    tx: &mut Tx<'_>,
    by: &Identity,
    (person, account): (&Identity, &ProviderAccount),
    event: &Event,
) -> Result<Outcome, ApplyError> {
    if keys::restriction(tx.rows(), by)?.is_revoked {
        return Err(Refusal::KeyRevoked { key: by.clone() }.into());
    }
    if !move_to(tx, person, account, Mover::Operator)? {
        return Ok(Outcome::Done);
    }
    events::record(tx, event, &HealthChange::Nothing)
}

/// Returns the pins that end if the name of `person` goes to `account`. Modes and ACLs know only the name, so another account of the
/// same issuer loses it at every console. The other consoles may still use a former issuer.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn replaced(
    rows: &dyn Rows,
    person: &Identity,
    account: &ProviderAccount,
) -> Result<Vec<(Identity, AccountPin)>, RowsError> {
    let mut pins = delegates::all_pins(rows, person)?;
    pins.retain(|(user, pin)| pin.account != *account && (user == person || pin.account.issuer == account.issuer));
    Ok(pins)
}

/// Who has given a name to another account.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mover {
    /// An operator of this site.
    Operator,
    /// The other site of a mirror, whose endings have arrived. Repeating one would end the keys that the new account has got there.
    OtherSite,
}

/// Gives the name of `person` to `account`, and returns whether that is a change.
pub(crate) fn move_to(
    tx: &mut Tx<'_>,
    person: &Identity,
    account: &ProviderAccount,
    mover: Mover,
) -> Result<bool, ApplyError> {
    let former = replaced(tx.rows(), person, account)?;
    let mut users = Vec::from_iter(former.iter().map(|(user, pin)| (user.clone(), pin.since)));
    if delegates::pin(tx.rows(), person)?.is_none() {
        users.push((person.clone(), 0));
    }
    // The keys that wait for the former account must not resume for the new one. The home of a guest judges its own refusals.
    let refusals = former.iter().filter(|(_, pin)| {
        pin.is_refused && (mover == Mover::Operator || !matches!(pin.at_home, Some((_, Verdict::Refused, _))))
    });
    let whole = refusals.map(|(_, pin)| (tenures::whole(person), pin.since));
    for (holder, since) in whole.chain(users.clone()) {
        if mover == Mover::Operator || tenures::stored(tx.rows(), &holder)?.since <= since {
            tenures::end(tx, &holder)?;
        }
    }
    for (user, _) in &users {
        let since = end_sessions(tx, user)?;
        store(tx, user, account, since, false)?;
    }
    owners::sweep(tx)?;
    Ok(!users.is_empty())
}

/// Forgets the groups of `person`, and returns the new value of [`AccountPin::since`].
fn end_sessions(tx: &mut Tx<'_>, person: &Identity) -> Result<u64, RowsError> {
    tx.remove(&MembershipKey(person.clone()))?;
    Ok(tx.moment().0)
}

fn store(
    tx: &mut Tx<'_>,
    person: &Identity,
    account: &ProviderAccount,
    since: u64,
    is_refused: bool,
) -> Result<(), ApplyError> {
    at_most(account.issuer.len() + account.subject.len(), PROVIDER_ACCOUNT_BYTES_MAX)?;
    let pin = AccountPin {
        account: account.clone(),
        since,
        is_refused,
        at_home: delegates::pin(tx.rows(), person)?.and_then(|old| old.at_home),
    };
    tx.put(&AccountPinKey(person.clone()), &pin);
    Ok(())
}
