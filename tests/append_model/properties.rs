//! What must hold in every state, and what must happen in some: a fault that never strikes proves nothing.

use stateright::Property;

use super::masters::{ChunkRows, Order, Phase, Row};
use super::words::{Append, Content, Message, RECORDS, Record, Server, State, Step, Told};

pub(crate) const DURABLE: &str = "durable when acknowledged: every byte of the file is on at least two disks";
pub(crate) const RIGHT: &str = "never a wrong byte: the bytes that a reader saw remain a prefix of the file";
pub(crate) const ONCE: &str = "exactly once: an acknowledged record is there once, where its writer was told";
pub(crate) const HONEST: &str = "honest: what failed is not there";

pub(crate) const BYTES_LOST: &str = "a crash takes bytes that a writer still waits for";
pub(crate) const REWRITTEN: &str = "a group is acknowledged on its second chain, and is on the first as well";
pub(crate) const LATE_PUT: &str = "bytes come for a copy that was ordered dropped";
pub(crate) const UNNAMED: &str = "a copy that no row names is left by bytes that came late";
pub(crate) const ENTRY_LOST: &str = "an entry is lost with its leader, and comes again";
pub(crate) const ENTRY_KEPT: &str = "an entry of the leader before is agreed on";
pub(crate) const REPEATED: &str = "a command that has run is logged again";
pub(crate) const FORGOTTEN: &str = "a command that the session is past is logged again";
pub(crate) const FENCED: &str = "a stock ends before its splice, and the records go on with another";
pub(crate) const OLD_NUMBER: &str = "an order for an older copy finds a newer one";
pub(crate) const OLD_TERM: &str = "an order of a leader that was replaced comes after one of the next";
pub(crate) const REPAIRED: &str = "a copy that was left out is made in the background";
pub(crate) const ROTTEN: &str = "a reader passes a rotten copy";
pub(crate) const SHARED: &str = "records of two writers are in one chunk";
pub(crate) const LATE_ORDER: &str = "a chunkserver brings an order after its writer's own command has run";

/// All of them. Those that must happen sometimes are looked for where a model has the faults for them.
pub(crate) fn all() -> Vec<Property<Append>> {
    vec![
        Property::<Append>::always(DURABLE, |_, state| is_durable(state)),
        Property::<Append>::always(RIGHT, |_, state| state.agreed.file.starts_with(&state.seen)),
        Property::<Append>::always(ONCE, |_, state| is_once(state)),
        Property::<Append>::always(HONEST, |_, state| {
            let failed = (0..RECORDS).filter(|record| state.told[*record] == Told::Failed);
            failed
                .into_iter()
                .all(|record| state.agreed.place(record as Record) == Some(None))
        }),
        Property::<Append>::sometimes(BYTES_LOST, |_, state| state.bytes_lost),
        Property::<Append>::sometimes(REWRITTEN, was_rewritten),
        Property::<Append>::sometimes(LATE_PUT, |model, state| {
            puts(model, state).any(|(chunk, server)| state.servers[server as usize].dropped[chunk])
        }),
        Property::<Append>::sometimes(UNNAMED, |_, state| {
            state.servers.iter().enumerate().any(|(server, here)| {
                let held = here.copies.iter().zip(&state.agreed.chunks);
                held.into_iter()
                    .any(|(copy, rows)| copy.is_some() && rows.copies[server] == Row::None)
            })
        }),
        Property::<Append>::sometimes(ENTRY_LOST, |_, state| {
            state.lost > 0 && state.writers.iter().all(|writer| writer.step == Step::Over) && !failed(state)
        }),
        Property::<Append>::sometimes(ENTRY_KEPT, |_, state| {
            state.kept > 0 && state.pending.is_empty() && !state.agreed.file.is_empty()
        }),
        Property::<Append>::sometimes(REPEATED, |_, state| {
            let pending = &state.pending;
            pending
                .iter()
                .any(|order| state.agreed.has_run(order) && !state.agreed.is_past(order))
        }),
        Property::<Append>::sometimes(FORGOTTEN, |_, state| {
            state.pending.iter().any(|order| state.agreed.is_past(order))
        }),
        Property::<Append>::sometimes(FENCED, |_, state| {
            state.writers.iter().any(|writer| match writer.step {
                Step::Commanding(order) => order.sequence > writer.ended + 1,
                Step::Waiting(_) | Step::Putting(_) | Step::Over => false,
            })
        }),
        Property::<Append>::sometimes(OLD_NUMBER, |_, state| {
            state.network.iter().any(|message| match *message {
                Message::Drop {
                    chunk, server, number, ..
                } => state.servers[server as usize].copies[chunk as usize]
                    .is_some_and(|copy| copy.synced && copy.number > number),
                _ => false,
            })
        }),
        Property::<Append>::sometimes(OLD_TERM, |_, state| {
            state.network.iter().any(|message| match *message {
                Message::Drop { server, term, .. } | Message::Copy { server, term, .. } => {
                    term < state.servers[server as usize].term
                }
                _ => false,
            })
        }),
        Property::<Append>::sometimes(REPAIRED, |model, state| {
            state.agreed.extents.iter().any(|extent| {
                let mut live = state.agreed.live(extent.chunk);
                live.any(|(server, number)| number != model.masters.granted(extent.chunk, server))
            })
        }),
        Property::<Append>::sometimes(ROTTEN, |_, state| state.rot_passed),
        Property::<Append>::sometimes(SHARED, |_, state| {
            let both = |content: Content| content.second.is_some();
            state
                .agreed
                .extents
                .iter()
                .any(|extent| state.agreed.content(extent.chunk).is_some_and(both))
        }),
        Property::<Append>::sometimes(LATE_ORDER, |_, state| {
            let is_late = |order: &Order| state.left_head[order.chunk as usize] && state.agreed.has_run(order);
            let was_told = |order: &Order| matches!(state.told[order.record as usize], Told::At(_));
            state.pending.iter().any(|order| is_late(order) && was_told(order))
        }),
    ]
}

fn failed(state: &State) -> bool {
    state.told.contains(&Told::Failed)
}

/// Every copy that counts is synced on its server, and what was agreed unless it rotted there; two count, and one is whole.
fn is_durable(state: &State) -> bool {
    state.agreed.extents.iter().all(|extent| {
        let agreed = state.agreed.content(extent.chunk);
        let (mut count, mut any_whole) = (0, false);
        let all = state.agreed.live(extent.chunk).all(|(server, number)| {
            let copy = state.servers[server as usize].copies[extent.chunk as usize];
            count += 1;
            copy.is_some_and(|copy| {
                any_whole |= !copy.rotten;
                copy.number == number && copy.synced && Some(copy.content) == agreed
            })
        });
        agreed.is_some() && all && count >= 2 && any_whole
    })
}

fn is_once(state: &State) -> bool {
    (0..)
        .zip(&state.told)
        .all(|(record, told)| match (state.agreed.place(record), told) {
            (Some(place), Told::At(offset)) => place == Some(*offset),
            (Some(_), Told::Nothing | Told::Failed) => true,
            (None, _) => false,
        })
}

/// An acknowledged record of which a given up chunk still has a synced copy.
fn was_rewritten(_: &Append, state: &State) -> bool {
    (0..).zip(&state.told).any(|(record, told)| {
        let is_left = |(chunk, rows): (usize, &ChunkRows)| {
            let held = state.servers.iter().filter_map(|server| server.copies[chunk]);
            let mut held = held.filter(|copy| copy.synced && copy.content.records().any(|of| of == record));
            matches!(rows.phase, Phase::Open | Phase::Garbage) && held.next().is_some()
        };
        matches!(told, Told::At(_)) && state.agreed.chunks.iter().enumerate().any(is_left)
    })
}

/// Chunks that were sent to servers.
fn puts<'a>(model: &'a Append, state: &'a State) -> impl Iterator<Item = (usize, Server)> + 'a {
    state.network.iter().filter_map(|message| match *message {
        Message::Put { chunk, hop, .. } => Some((chunk as usize, model.chain(chunk)[hop as usize])),
        _ => None,
    })
}
