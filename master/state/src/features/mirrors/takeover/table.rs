//! Reads and writes the rows of a takeover.

use gabion_protocol::keys::guest_tag;
use gabion_protocol::messages::master::mirrors::{ItemKind, MirrorEnd, MirrorState};

use crate::store::key::{self, Key as _, Taken, TakenKey, Takeover, TakeoverKey};
use crate::store::rows::{Rows, RowsError};

pub(super) fn row_key(end: MirrorEnd, state: &MirrorState) -> TakeoverKey {
    TakeoverKey {
        root: end.root,
        tag: guest_tag(state.peer.cluster),
    }
}

/// Returns the revision of the source's snapshot whose files a target has.
pub(super) fn received(state: &MirrorState) -> Option<u64> {
    state.received.as_ref().map(|snapshot| snapshot.revision)
}

/// Returns the takeover of `end` if its operators have turned that on.
pub(super) fn paired(rows: &dyn Rows, end: MirrorEnd, state: &MirrorState) -> Result<Option<Takeover>, RowsError> {
    let found = key::get(rows, &row_key(end, state))?;
    Ok(found.filter(|takeover| takeover.pairing.as_ref().is_some_and(|(id, _)| *id == end.id)))
}

pub(super) fn all(rows: &dyn Rows) -> Result<Vec<(TakeoverKey, Takeover)>, RowsError> {
    key::scan_prefix(rows, TakeoverKey::ALL, usize::MAX)
}

pub(super) fn item_key(of: &TakeoverKey, kind: ItemKind, name: &str) -> TakenKey {
    TakenKey {
        root: of.root,
        tag: of.tag,
        kind: kind as u8,
        name: name.to_owned(),
    }
}

/// Returns the first `limit` items of one `kind` whose names come `after` a name.
pub(super) fn items_after(
    rows: &dyn Rows,
    of: &TakeoverKey,
    kind: ItemKind,
    after: &str,
    limit: usize,
) -> Result<Vec<(TakenKey, Taken)>, RowsError> {
    let prefix = item_key(of, kind, "").encode();
    key::scan_after(rows, &prefix, Some(&item_key(of, kind, after)), limit)
}

pub(super) fn items(rows: &dyn Rows, of: &TakeoverKey, kind: ItemKind) -> Result<Vec<(TakenKey, Taken)>, RowsError> {
    items_after(rows, of, kind, "", usize::MAX)
}
