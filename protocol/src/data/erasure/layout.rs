//! Schemes, and the ranges of a chunk that its shards hold **[format]**.

use std::ops::Range;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::limits::{BLOCK_BYTES, CHUNK_BYTES_MAX, DATA_SHARDS_MAX, PARITY_SHARDS_MAX};

/// Data shards begin at multiples of this many bytes. Released clients read at most one aligned MiB at a time, and fail if such a
/// piece turns out to span two extents.
pub const SHARD_ALIGNMENT: u64 = 1 << 20;

/// A single parity shard would protect data less than three replicas do.
const PARITY_SHARDS_MIN: u8 = 2;

/// Bytes of a footer before its block checksums.
pub(super) const FOOTER_HEADER_BYTES: usize = 4 + crate::ids::ChunkId::BYTES + 8;

/// A number of data shards and a number of parity shards, written as `4+2`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, derive_more::Display)]
#[serde(try_from = "(u8, u8)", into = "(u8, u8)")]
#[display("{data}+{parity}")]
pub struct Scheme {
    data: u8,
    parity: u8,
}

impl Scheme {
    /// The schemes that Gabion suggests, the widest first.
    pub const USUAL: [Self; 4] = [
        Self { data: 6, parity: 3 },
        Self { data: 4, parity: 2 },
        Self { data: 3, parity: 2 },
        Self { data: 2, parity: 2 },
    ];

    /// Returns the number of data shards.
    #[must_use]
    pub fn data(self) -> usize {
        self.data.into()
    }

    /// Returns the number of parity shards, which is the number of shards that may be lost.
    #[must_use]
    pub fn parity(self) -> usize {
        self.parity.into()
    }

    /// Returns the number of all shards.
    #[must_use]
    pub fn shards(self) -> usize {
        self.data() + self.parity()
    }

    /// Returns the number of replicas that survive as many failures as a stripe of this scheme.
    #[must_use]
    pub fn equivalent_replicas(self) -> u8 {
        self.parity + 1
    }
}

impl TryFrom<(u8, u8)> for Scheme {
    type Error = String;

    fn try_from((data, parity): (u8, u8)) -> Result<Self, String> {
        if !(PARITY_SHARDS_MIN..=PARITY_SHARDS_MAX).contains(&parity) {
            return Err(format!(
                "the number of parity shards must be between {PARITY_SHARDS_MIN} and {PARITY_SHARDS_MAX}"
            ));
        }
        if !(parity..=DATA_SHARDS_MAX).contains(&data) {
            return Err(format!(
                "with {parity} parity shards, the number of data shards must be between {parity} and {DATA_SHARDS_MAX}"
            ));
        }
        Ok(Self { data, parity })
    }
}

impl From<Scheme> for (u8, u8) {
    fn from(scheme: Scheme) -> Self {
        (scheme.data, scheme.parity)
    }
}

impl FromStr for Scheme {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        // A number that is too large for a byte is also too large for a scheme, and gets the same message.
        let number = |text: &str| Some(u8::try_from(text.trim().parse::<u64>().ok()?).unwrap_or(u8::MAX));
        let halves = text.split_once('+');
        let numbers = halves.and_then(|(data, parity)| number(data).zip(number(parity)));
        Self::try_from(numbers.ok_or("expected the numbers of data shards and parity shards, for example 4+2")?)
    }
}

/// The shape of one chunk's stripe. Shards are numbered from 0, the data shards first.
///
/// The data shards are consecutive ranges of the chunk. All but the last have the same length, and the last counts as padded with
/// zeros. A parity shard has that length too, and is followed by a [`Footer`](super::Footer).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "(Scheme, u64)", into = "(Scheme, u64)")]
pub struct Layout {
    scheme: Scheme,
    length: u64,
}

impl Layout {
    /// Returns the layout of a chunk of `length` bytes. A short chunk gets fewer data shards than `scheme` allows. Returns `None` if
    /// it would get fewer data shards than parity shards.
    #[must_use]
    pub fn new(scheme: Scheme, length: u64) -> Option<Self> {
        if !(1..=CHUNK_BYTES_MAX).contains(&length) {
            return None;
        }
        let data = length.div_ceil(Self { scheme, length }.shard_bytes());
        let scheme = Scheme::try_from((u8::try_from(data).ok()?, scheme.parity)).ok()?;
        Some(Self { scheme, length })
    }

    /// Returns the numbers of shards that the stripe really has.
    #[must_use]
    pub fn scheme(self) -> Scheme {
        self.scheme
    }

    /// Returns the length of the chunk in bytes.
    #[must_use]
    pub fn length(self) -> u64 {
        self.length
    }

    /// Returns the length of a full data shard in bytes.
    #[must_use]
    pub fn shard_bytes(self) -> u64 {
        let share = self.length.div_ceil(self.scheme.data.into());
        share.next_multiple_of(SHARD_ALIGNMENT)
    }

    /// Returns whether the shard `index` is a parity shard.
    #[must_use]
    pub fn is_parity(self, index: usize) -> bool {
        index >= self.scheme.data()
    }

    /// Returns the range of the chunk that the data shard `index` holds.
    #[must_use]
    pub fn range(self, index: usize) -> Range<u64> {
        let start = |index: usize| (index as u64 * self.shard_bytes()).min(self.length);
        start(index)..start(index + 1)
    }

    /// Returns the range of a parity shard that holds its footer.
    #[must_use]
    pub fn footer_range(self) -> Range<u64> {
        let bytes = FOOTER_HEADER_BYTES as u64 + 4 * self.length.div_ceil(BLOCK_BYTES as u64);
        self.shard_bytes()..self.shard_bytes() + bytes
    }

    /// Returns how many bytes are stored for the shard `index`.
    #[must_use]
    pub fn shard_length(self, index: usize) -> u64 {
        if self.is_parity(index) {
            return self.footer_range().end;
        }
        let range = self.range(index);
        range.end - range.start
    }

    /// Returns how many bytes are stored for all shards together.
    #[must_use]
    pub fn stored_bytes(self) -> u64 {
        self.length + self.scheme.parity() as u64 * self.footer_range().end
    }

    /// Returns how many bytes the stripe saves compared with `replicas` replicas.
    #[must_use]
    pub fn saved_bytes(self, replicas: u8) -> u64 {
        (self.length * u64::from(replicas)).saturating_sub(self.stored_bytes())
    }

    /// Splits a range of the chunk at the shard boundaries. Returns each data shard with the range of it that is covered.
    pub fn parts(self, range: Range<u64>) -> impl Iterator<Item = (usize, Range<u64>)> {
        (0..self.scheme.data()).filter_map(move |index| {
            let shard = self.range(index);
            let (start, end) = (range.start.max(shard.start), range.end.min(shard.end));
            (start < end).then(|| (index, start - shard.start..end - shard.start))
        })
    }
}

impl TryFrom<(Scheme, u64)> for Layout {
    type Error = &'static str;

    fn try_from((scheme, length): (Scheme, u64)) -> Result<Self, Self::Error> {
        let layout = Self::new(scheme, length).filter(|layout| layout.scheme == scheme);
        layout.ok_or("the chunk's length does not yield this number of data shards")
    }
}

impl From<Layout> for (Scheme, u64) {
    fn from(layout: Layout) -> Self {
        (layout.scheme, layout.length)
    }
}
