//! Tells the successive holders of a name apart, at all sites that know it.
//!
//! A [`Tenure`] says when each site has last taken the name from its holder. An S3 key records that of each owner. The sites send their
//! own endings with every round, so none is missed, whatever has happened between two rounds.
//!
//! Invariant: a key that has not seen an ending never works again.

use gabion_protocol::keys::{Identity, guest_home, guest_tag};
use gabion_protocol::messages::master::{Ending, Tenure, Tenures};

use super::{delegates, owners};
use crate::store::key::{self, StoredTenure, TenureKey};
use crate::store::rows::{Rows, RowsError};
use crate::store::tx::Tx;

/// Returns the row of `holder`. That of a plain name concerns the whole person, and that of a console user only them.
pub(crate) fn stored(rows: &dyn Rows, holder: &Identity) -> Result<StoredTenure, RowsError> {
    Ok(key::get(rows, &TenureKey(holder.clone()))?.unwrap_or_default())
}

/// Returns the plain name of the person behind `holder`.
pub(crate) fn whole(holder: &Identity) -> Identity {
    match delegates::person_behind(holder) {
        (name, None) => owners::client(&name),
        (name, Some(tag)) => owners::client(&format!("{name}+{tag:08x}")),
    }
}

/// Returns the tenure of whoever has the name of `holder` now.
pub(crate) fn present(rows: &dyn Rows, holder: &Identity) -> Result<Tenure, RowsError> {
    let mut tenure = stored(rows, holder)?.tenure;
    for (site, ending) in stored(rows, &whole(holder))?.tenure {
        let last = tenure.entry(site).or_insert(ending);
        *last = ending.max(*last);
    }
    Ok(tenure)
}

/// Returns the present tenures of `people`.
pub(crate) fn of_all(rows: &dyn Rows, people: Vec<Identity>) -> Result<Tenures, RowsError> {
    let with_tenure = |person: Identity| present(rows, &person).map(|tenure| (person, tenure));
    people.into_iter().map(with_tenure).collect()
}

/// Returns whether `holder` has lost the name since their tenure was `seen`.
pub(crate) fn is_over(rows: &dyn Rows, holder: &Identity, seen: &Tenure) -> Result<bool, RowsError> {
    let now = present(rows, holder)?;
    Ok(now.iter().any(|(site, ending)| Some(ending) > seen.get(site)))
}

/// Ends the tenure of `holder`.
pub(crate) fn end(tx: &mut Tx<'_>, holder: &Identity) -> Result<(), RowsError> {
    let (site, timeline) = (guest_tag(tx.world.cluster.cluster), tx.world.cluster.timeline);
    let ending = (timeline, tx.moment().0);
    record(tx, holder, site, ending)
}

/// Records that the cluster with the tag `site` has ended the tenure of `holder`, unless that is known.
pub(crate) fn record(tx: &mut Tx<'_>, holder: &Identity, site: u32, ending: Ending) -> Result<(), RowsError> {
    let mut tenure = stored(tx.rows(), holder)?.tenure;
    if tenure.get(&site) < Some(&ending) {
        // The home of a guest decides who comes next, and may not have heard of this site's endings.
        if guest_home(&holder.id).is_some_and(|(_, home)| home == site) {
            tenure.clear();
        }
        tenure.insert(site, ending);
        let since = tx.moment().0;
        tx.put(&TenureKey(holder.clone()), &StoredTenure { tenure, since });
    }
    Ok(())
}
