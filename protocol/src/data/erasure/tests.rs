use proptest::prelude::*;

use super::code::{factors, multiply, weighted_sum};
use super::*;
use crate::hint::Hint;
use crate::ids::{ChunkId, Generation, Timeline, VolumeId};
use crate::keys::hex;
use crate::limits::{BLOCK_BYTES, CHUNK_BYTES_MAX, DATA_SHARDS_MAX, PARITY_SHARDS_MAX};

const MIB: u64 = 1 << 20;
const CHUNK: ChunkId = ChunkId {
    volume: VolumeId(0),
    timeline: Timeline(1),
    counter: 42,
};

fn scheme(text: &str) -> Scheme {
    text.parse().unwrap()
}

fn any_scheme() -> impl Strategy<Value = Scheme> {
    (2..=PARITY_SHARDS_MAX)
        .prop_flat_map(|parity| (parity..=DATA_SHARDS_MAX, Just(parity)))
        .prop_map(|numbers| Scheme::try_from(numbers).unwrap())
}

/// Returns `data` followed by its parity shards.
fn encoded(scheme: Scheme, mut shards: Vec<Vec<u8>>) -> Vec<Vec<u8>> {
    let sources: Vec<_> = shards.iter().map(Vec::as_slice).enumerate().collect();
    let parity = |index| compute(scheme, &sources, index, shards[0].len()).unwrap();
    let parity: Vec<_> = (scheme.data()..scheme.shards()).map(parity).collect();
    shards.extend(parity);
    shards
}

/// Returns every choice of as many shards as the scheme has data shards.
fn survivors(scheme: Scheme) -> impl Iterator<Item = Vec<usize>> {
    let masks = (0u32..1 << scheme.shards()).filter(move |mask| mask.count_ones() as usize == scheme.data());
    masks.map(move |mask| (0..scheme.shards()).filter(|index| mask >> index & 1 == 1).collect())
}

/// The expected bytes come from a separate implementation that uses tables of logarithms.
#[test]
fn golden_parity() {
    let data = (0..16u32).map(|shard| {
        (0..8)
            .map(|at| (shard * 37 + at * 101 + shard * at * 7) as u8)
            .collect()
    });
    let shards = encoded(scheme("16+4"), data.collect());
    let parity: Vec<_> = shards[16..].iter().map(|shard| hex(shard)).collect();
    assert_eq!(
        parity,
        [
            "008030200080f040",
            "f7c9e680a031f00b",
            "949b6a8d6924c06f",
            "f19b5ea4c99a8c66"
        ]
    );
    let rows = [
        "01010101010101010101010101010101",
        "551a1ca0cd7db1e530482c266852f403",
        "5e3b37a9d47cf9844f5b936305f6a7d3",
        "26fffd2ccc304885766852da0307baf4",
    ];
    assert_eq!(COEFFICIENTS.map(|row| hex(&row)), rows);
}

#[test]
fn golden_footer_and_hint() {
    let layout = Layout::new(scheme("2+2"), MIB + 1).unwrap();
    let footer = Footer {
        chunk: CHUNK,
        layout,
        index: 3,
        block_crcs: (0..17).map(|block| 0xdead_be00 + block).collect(),
    };
    let crcs: String = (0..17).map(|block| format!("deadbe{block:02x}")).collect();
    let bytes = footer.encode();
    assert_eq!(
        hex(&bytes),
        format!("01020203000000000001000000000000002a0000000000100001{crcs}")
    );
    assert_eq!(layout.shard_length(3), MIB + bytes.len() as u64);
    assert_eq!(Footer::decode(&bytes), Some(footer));
    assert!((0..bytes.len()).all(|length| Footer::decode(&bytes[..length]).is_none()));

    let hint = ShardHint {
        chunk: CHUNK,
        generation: Generation(5),
        crc: 6,
        layout,
        index: 3,
        written: Hint(vec![7, 8]),
    };
    assert_eq!(hex(&hint.to_hint().0), "0200012a0506020281804003020708");
    assert_eq!(hint.to_hint().origin(), None);
    assert_eq!(ShardHint::from_hint(&hint.to_hint()), Some(hint));
}

/// The matrices of narrower schemes are parts of this one.
#[test]
fn any_sixteen_of_twenty_shards_can_be_decoded() {
    let widest = scheme("16+4");
    let solvable = survivors(widest).filter(|sources| factors(widest, sources, 0).is_some());
    assert_eq!(solvable.count(), 4845);
}

#[test]
fn every_pattern_of_losses_is_recovered() {
    for scheme in Scheme::USUAL.into_iter().chain([scheme("4+4")]) {
        for (full, last) in [(1, 0), (128, 127), (129, 128), (257, 1)] {
            let shard = |index: usize| {
                let length = if index + 1 == scheme.data() { last } else { full };
                (0..length).map(|at| (at * 31 + index * 97 + at * at) as u8).collect()
            };
            let shards = encoded(scheme, (0..scheme.data()).map(shard).collect());
            for indexes in survivors(scheme) {
                let sources: Vec<_> = indexes.iter().map(|index| (*index, &shards[*index][..])).collect();
                for (target, shard) in shards.iter().enumerate() {
                    let computed = compute(scheme, &sources, target, shard.len());
                    assert_eq!(computed.as_ref(), Some(shard), "{scheme}: {target} from {indexes:?}");
                }
            }
        }
    }
}

#[test]
fn too_few_repeated_or_unknown_sources_yield_nothing() {
    for indexes in [&[0][..], &[2, 2], &[0, 4], &[0, 1, 2]] {
        let sources: Vec<_> = indexes.iter().map(|index| (*index, &[1][..])).collect();
        assert_eq!(compute(scheme("2+2"), &sources, 1, 1), None, "{indexes:?}");
    }
}

#[test]
fn schemes_are_parsed_or_the_error_names_the_rule() {
    assert_eq!(scheme(" 4 + 2\r\n").to_string(), "4+2");
    for (text, rule) in [
        ("4+1", "between 2 and 4"),
        ("2+3", "between 3 and 16"),
        ("400+2", "between 2 and 16"),
        ("4", "for example 4+2"),
        ("4+2+1", "for example 4+2"),
        ("", "for example 4+2"),
    ] {
        let error = text.parse::<Scheme>().unwrap_err();
        assert!(error.contains(rule), "{text}: {error}");
    }
}

#[test]
fn short_chunks_get_fewer_data_shards_or_no_stripe() {
    let shape = |length| Layout::new(scheme("4+2"), length).map(|layout| layout.scheme().to_string());
    assert_eq!([0, MIB, CHUNK_BYTES_MAX + 1].map(shape), [None, None, None]);
    let shapes = [MIB + 1, 3 * MIB, 4 * MIB, 4 * MIB + 1, 64 * MIB].map(|length| shape(length).unwrap());
    assert_eq!(shapes, ["2+2", "3+2", "4+2", "3+2", "4+2"]);
    assert!(Layout::try_from((scheme("4+2"), 3 * MIB)).is_err());
}

/// Servers with different processors share a stripe, so they must compute the same bytes.
#[test]
fn every_product_is_the_same_with_and_without_newer_vector_instructions() {
    let bytes = Vec::from_iter((0..=255).chain([7]));
    for level in [fearless_simd::Level::baseline(), fearless_simd::Level::new()] {
        for factor in 0..=255 {
            let products = bytes.iter().map(|byte| multiply(*byte, factor));
            let padded = Vec::from_iter(products.chain([0; 100]));
            assert_eq!(weighted_sum(level, &[factor], &[&bytes], padded.len()), padded);
        }
    }
}

proptest! {
    #[test]
    fn parity_equals_its_definition(data in prop::collection::vec(prop::collection::vec(any::<u8>(), 130), 4..=16)) {
        let size = data.len();
        let shards = encoded(Scheme::try_from((size as u8, 4)).unwrap(), data);
        for (parity, row) in shards[size..].iter().zip(&COEFFICIENTS) {
            let byte = |at: usize| (0..size).fold(0, |sum, j| sum ^ multiply(shards[j][at], row[j]));
            prop_assert_eq!(parity, &(0..130).map(byte).collect::<Vec<_>>());
        }
    }

    #[test]
    fn data_shards_cover_the_chunk_in_aligned_ranges(
        scheme in any_scheme(),
        blocks in prop_oneof![0u64..300, 0u64..4096],
        beyond in 0u64..3,
        cuts: (prop::sample::Index, prop::sample::Index),
    ) {
        let length = (blocks * BLOCK_BYTES as u64 + beyond).saturating_sub(1);
        if let Some(layout) = Layout::new(scheme, length) {
            prop_assert_eq!(Layout::try_from((layout.scheme(), length)), Ok(layout));
            prop_assert!(layout.footer_range().count() <= BLOCK_BYTES);
            let all = (0..layout.scheme().shards()).map(|index| layout.shard_length(index));
            prop_assert!(all.clone().all(|length| length > 0));
            prop_assert_eq!(all.sum::<u64>(), layout.stored_bytes());
            let (one, other) = (cuts.0.index(length as usize) as u64, cuts.1.index(length as usize) as u64);
            for range in [0..length, one.min(other)..one.max(other)] {
                let mut next = range.start;
                for (index, part) in layout.parts(range.clone()) {
                    let start = layout.range(index).start;
                    prop_assert_eq!((start % SHARD_ALIGNMENT, start + part.start), (0, next));
                    next = start + part.end;
                }
                prop_assert_eq!(next, range.end);
            }
        }
    }

    #[test]
    fn any_bytes_are_a_footer_or_not(bytes in prop::collection::vec(0u8..5, 0..200)) {
        if let Some(footer) = Footer::decode(&bytes) {
            prop_assert_eq!(footer.encode(), bytes);
        }
    }
}
