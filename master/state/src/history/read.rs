//! Values as of a revision.
//!
//! A value is valid from its `since` until it is changed; if a snapshot still sees it then, it goes into history. So
//! the value as of a revision is the live one if that is old enough, else the one in history whose time includes the
//! revision, and there is at most one. Queries without a revision read live rows only.

use std::collections::VecDeque;

use gabion_protocol::limits::LIST_PAGE_MAX;

use crate::store::key::{self, HistoryKey, Key, Kind, Revision, Value, Versioned};
use crate::store::rows::{Row, Rows, RowsError};

/// Returns the value under `key` as of the revision `at`, or the live one if that is `None`.
pub(crate) fn get<K: Key<Value: Versioned>>(
    rows: &dyn Rows,
    key: &K,
    at: Option<Revision>,
) -> Result<Option<K::Value>, RowsError> {
    let live = key::get(rows, key)?;
    let Some(at) = at else {
        return Ok(live);
    };
    if let Some(live) = live
        && live.since() <= at
    {
        return Ok(Some(live));
    }
    let from = HistoryKey {
        key: key.encode(),
        until: Revision(at.0.saturating_add(1)),
    };
    let end = HistoryKey {
        until: Revision(u64::MAX),
        ..from.clone()
    };
    let found = key::scan::<HistoryKey>(rows, &from.encode(), &end.encode(), 1)?;
    match found.into_iter().next() {
        Some((row, past)) if past.since <= at => decode::<K>(&row.key, &past.value).map(Some),
        _ => Ok(None),
    }
}

/// Returns the value under `key` as [`get`] does. It must exist, because other rows refer to it.
pub(crate) fn require<K: Key<Value: Versioned>>(
    rows: &dyn Rows,
    key: &K,
    at: Option<Revision>,
) -> Result<K::Value, RowsError> {
    get(rows, key, at)?.ok_or_else(|| key::corrupt(&key.encode(), "it is missing"))
}

/// Decodes a value; `key` is for the error.
fn decode<K: Key>(key: &[u8], value: &[u8]) -> Result<K::Value, RowsError> {
    K::Value::decode(value).map_err(|why| key::corrupt(key, why))
}

/// Returns at most `limit` rows with `from <= key < to`, as of the revision `at`. `to` must be the end of a prefix, or
/// a key of fixed length.
pub(crate) fn scan<K: Key<Value: Versioned>>(
    rows: &dyn Rows,
    from: &[u8],
    to: &[u8],
    limit: usize,
    at: Option<Revision>,
) -> Result<Vec<(K, K::Value)>, RowsError> {
    Ok(scan_some(rows, from, to, limit, at, &mut { usize::MAX })?.found)
}

/// A part of a range of rows.
pub(crate) struct Page<K: Key> {
    pub(crate) found: Vec<(K, K::Value)>,
    /// The last key that was checked; `None` at the end of the range.
    pub(crate) last: Option<Vec<u8>>,
}

/// Returns rows as [`scan`] does, but reads no more than about `looks` rows, which it counts down: all that is newer
/// than the revision must be skipped, however much it is. At least one key is checked.
pub(crate) fn scan_some<K: Key<Value: Versioned>>(
    rows: &dyn Rows,
    from: &[u8],
    to: &[u8],
    limit: usize,
    at: Option<Revision>,
    looks: &mut usize,
) -> Result<Page<K>, RowsError> {
    let Some(at) = at else {
        let found: Vec<(K, K::Value)> = key::scan(rows, from, to, limit)?;
        *looks = looks.saturating_sub(found.len());
        let last = found
            .last()
            .filter(|_| found.len() == limit)
            .map(|(key, _)| key.encode());
        return Ok(Page { found, last });
    };
    let in_history = |key: &[u8]| [&[Kind::History as u8], key].concat();
    let mut live = Pages::new(rows, from.to_vec(), to.to_vec(), limit);
    let mut past = Pages::new(rows, in_history(from), in_history(to), limit);
    let mut next_live = live.live::<K>(at, looks)?;
    let mut next_past = past.past::<K>(from, at, looks)?;
    let mut found = Vec::new();
    let mut last = None;
    while found.len() < limit {
        // If both have the same key, a value comes before a stop.
        let is_live = match (next_live.order(), next_past.order()) {
            (Some(live), Some(past)) => live < past,
            (live, _) => live.is_some(),
        };
        let next = match is_live {
            true => std::mem::replace(&mut next_live, live.live::<K>(at, looks)?),
            false => std::mem::replace(&mut next_past, past.past::<K>(from, at, looks)?),
        };
        match next {
            Next::Found(key, value) => {
                found.push((key::decode(&key)?, value));
                last = Some(key);
            }
            Next::Stopped(key) => return Ok(Page { found, last: Some(key) }),
            Next::End => return Ok(Page { found, last: None }),
        }
    }
    Ok(Page { found, last })
}

/// What comes next in a part of a range.
enum Next<V> {
    /// A row that was valid at the revision.
    Found(Vec<u8>, V),
    /// The limit is reached: everything up to this key was checked.
    Stopped(Vec<u8>),
    End,
}

impl<V> Next<V> {
    fn order(&self) -> Option<(&[u8], bool)> {
        match self {
            Self::Found(key, _) => Some((key, false)),
            Self::Stopped(key) => Some((key, true)),
            Self::End => None,
        }
    }
}

/// The rows of a range, read a page at a time.
struct Pages<'a> {
    rows: &'a dyn Rows,
    from: Vec<u8>,
    to: Vec<u8>,
    limit: usize,
    page: VecDeque<Row>,
    is_last: bool,
    /// The row whose values are being checked, or were last.
    at: Vec<u8>,
}

impl<'a> Pages<'a> {
    fn new(rows: &'a dyn Rows, from: Vec<u8>, to: Vec<u8>, limit: usize) -> Self {
        Self {
            rows,
            from,
            to,
            limit: limit.clamp(1, LIST_PAGE_MAX),
            page: VecDeque::new(),
            is_last: false,
            at: Vec::new(),
        }
    }

    /// Returns the next row, and reads another page if necessary.
    fn next(&mut self) -> Result<Option<Row>, RowsError> {
        if self.page.is_empty() && !self.is_last {
            self.page = self.rows.scan(&self.from, &self.to, self.limit)?.into();
            self.is_last = self.page.len() < self.limit;
            if let Some((last, _)) = self.page.back() {
                self.from = last.clone();
                self.from.push(0);
            }
        }
        Ok(self.page.pop_front())
    }

    /// Returns whether the values of the row `key` may be checked, and counts them. It refuses only to begin another
    /// row after the limit is reached.
    fn step(&mut self, key: &[u8], looks: &mut usize) -> bool {
        let goes_on = *looks > 0 || self.at.is_empty() || self.at == key;
        if goes_on {
            *looks = looks.saturating_sub(1);
            self.at.clear();
            self.at.extend(key);
        }
        goes_on
    }

    /// Returns the next live row that was valid at the revision `at`.
    fn live<K: Key<Value: Versioned>>(&mut self, at: Revision, looks: &mut usize) -> Result<Next<K::Value>, RowsError> {
        while let Some((key, value)) = self.next()? {
            if !self.step(&key, looks) {
                return Ok(Next::Stopped(self.at.clone()));
            }
            let value = decode::<K>(&key, &value)?;
            if value.since() <= at {
                return Ok(Next::Found(key, value));
            }
        }
        Ok(Next::End)
    }

    /// Returns the next value in history that was valid at the revision `at`.
    fn past<K: Key<Value: Versioned>>(
        &mut self,
        from: &[u8],
        at: Revision,
        looks: &mut usize,
    ) -> Result<Next<K::Value>, RowsError> {
        while let Some((key, value)) = self.next()? {
            let row: HistoryKey = key::decode(&key)?;
            // The history of a row sorts after the row's own key. So a scan that begins after a key still meets that
            // row's history, and must skip it.
            if row.key.as_slice() < from {
                continue;
            }
            if !self.step(&row.key, looks) {
                return Ok(Next::Stopped(self.at.clone()));
            }
            let past = decode::<HistoryKey>(&key, &value)?;
            if past.since <= at && at < row.until {
                let value = decode::<K>(&row.key, &past.value)?;
                return Ok(Next::Found(row.key, value));
            }
        }
        Ok(Next::End)
    }
}
