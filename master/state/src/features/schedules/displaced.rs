//! Finds the schedules whose directories have been replaced at their paths.

use gabion_protocol::messages::master::mirrors::Displacement;

use crate::access::paths::{self, Need};
use crate::namespace::displacement;
use crate::store::key::{self, Key as _, ScheduleKey};
use crate::store::rows::{Rows, RowsError};

/// Returns the displaced schedules whose former and current paths the reader of `rows` may read.
///
/// # Errors
/// [`RowsError`] if the store fails or a row is damaged.
pub fn displaced(rows: &dyn Rows) -> Result<Vec<Displacement>, RowsError> {
    let has_schedule = |directory| Ok(key::get(rows, &ScheduleKey(directory))?.is_some());
    let mut found = Vec::new();
    for (ScheduleKey(directory), schedule) in key::scan_prefix::<ScheduleKey>(rows, ScheduleKey::ALL, usize::MAX)? {
        found.extend(displacement::find(rows, directory, &schedule.paths, &has_schedule)?);
    }
    found.retain(|moved| {
        [&moved.former, &moved.current]
            .iter()
            .all(|path| paths::allows(rows, Need::READ, path))
    });
    Ok(found)
}
