//! Collects the details of an overview from a master of 0.4.0, which ignores [`OverviewParts`] and has a request for each detail.

use crate::error::ErrorCode;
use crate::messages::Answer;
use crate::messages::master::{Admin, Call, Freshness, OverviewDetails, OverviewParts, Query, Response};

/// Returns the requests for `parts`. Pass each answer to [`add`].
#[must_use]
pub fn calls(parts: &OverviewParts, freshness: Freshness) -> Vec<Call> {
    let calls = [
        (parts.programs, Call::Admin(Admin::Programs)),
        (parts.work, Call::query(Query::Repairs, freshness)),
        (parts.work, Call::query(Query::Merges, freshness)),
        (parts.space, Call::query(Query::Reclaimable, freshness)),
        (parts.space, Call::query(Query::ErasureSavings, freshness)),
    ];
    Vec::from_iter(calls.into_iter().filter_map(|(wanted, call)| wanted.then_some(call)))
}

/// Adds `answer` to `details`. A detail that the key may not see is left out.
///
/// # Errors
/// Any other error in `answer`.
pub fn add(details: &mut OverviewDetails, answer: Answer<Response>) -> Answer<()> {
    match answer {
        Ok(Response::Programs(programs)) => details.programs = programs,
        Ok(Response::Repairs { copying }) => details.copying = copying,
        Ok(Response::Merges(compaction)) => details.compaction = compaction,
        Ok(Response::Reclaimable { bytes }) => details.reclaimable = bytes,
        Ok(Response::ErasureSavings(savings)) => details.savings = savings,
        Err(error) if error.code != ErrorCode::WrongRole => return Err(error),
        Ok(_) | Err(_) => {}
    }
    Ok(())
}
