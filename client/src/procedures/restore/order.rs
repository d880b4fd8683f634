//! Decides in which order the steps of a restore are taken.

use super::comparison::{Origin, links};
use super::step::{Act, Link, Step};
use crate::Metadata;

pub(super) type Turn = (u8, isize);

/// Returns the turn of a step. Steps of the same turn are independent of each other. Those that free space in a quota come first.
pub(super) fn turn(index: usize, step: &Step) -> Turn {
    let depth = step.path.names().count().cast_signed();
    let length = |found: &Option<Box<Metadata>>| found.as_ref().map(|found| found.entry.length);
    // A new name changes the revision of its file, so it waits for the steps that may replace that file.
    let waits = match (&step.link, &step.origin) {
        (Some(Link::Restored(_)), _) => 3,
        (Some(Link::Live(_)), _) => 2,
        (None, Origin::Trash(_, Some(original))) => {
            1 + isize::from(
                step.present
                    .as_ref()
                    .is_none_or(|present| present.entry.ino != original.ino),
            )
        }
        (None, _) => 0,
    };
    let grows = length(&step.wanted) > length(&step.present);
    let is_linked = step.present.as_deref().is_some_and(|present| links(present) > 1);
    match step.act {
        Act::Move if step.is_late => (7, index.cast_signed()),
        Act::Move => (0, index.cast_signed()),
        Act::Remove if step.is_late => (3, 2 * depth - 1),
        Act::Remove => (1, 0),
        Act::Copy if waits <= 1 && !step.is_late && !is_linked && !grows => (2, 0),
        // A linked file frees its space only with its last name.
        Act::Copy if waits == 0 && !step.is_late && is_linked => (2, 1),
        Act::Make => (3, 2 * depth),
        Act::Copy | Act::Change => (4, 2 * waits + isize::from(grows)),
        Act::Finish => match step.origin {
            Origin::Version(_, newer) => (5, newer.cast_signed()),
            _ => (6, -depth),
        },
    }
}
