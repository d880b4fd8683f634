//! Lets the other site's keys work in a copy of a target, so that the mirror keeps running and nothing has to be rolled back.

use std::collections::BTreeSet;

use gabion_protocol::messages::master::mirrors::{MirrorRole, MirrorState};
use gabion_protocol::path::FsPath;

use super::guests;
use super::install::{self, Destination};
use crate::access::guest_grants;
use crate::features::mirror_guard;
use crate::namespace::names;
use crate::store::key::{Rehearsal, Takeover, TakeoverKey};
use crate::store::reply::{MirrorRefusal, Refusal};
use crate::store::tx::{ApplyError, Tx};

/// Opens the copy below `top` to the guests, and gives it the other site's quotas and bucket settings.
pub(super) fn begin(
    tx: &mut Tx<'_>,
    (row, takeover): (&TakeoverKey, &mut Takeover),
    state: &MirrorState,
    top: &FsPath,
    wall_ms: i64,
) -> Result<(), ApplyError> {
    if state.role != MirrorRole::Target {
        return Err(MirrorRefusal::Role(state.role).into());
    }
    guests::follow_move(tx, row, takeover)?;
    let copy = guest_grants::below(top, &takeover.path).ok_or(Refusal::PathsTooLong)?;
    mirror_guard::require_writable(tx.rows(), names::find_directory(tx.rows(), &copy)?)?;
    install::run(tx, (row, takeover), state, Destination::Copy(&copy), wall_ms)?;
    takeover.rehearsal = Some(Rehearsal {
        top: names::find_directory(tx.rows(), top)?,
        withdrawn: BTreeSet::new(),
    });
    Ok(())
}
