//! The numbers of parts, and the sizes of the parts of a completed upload, which let
//! clients read the object part by part.

use gabion_client::{AttributeChange, Metadata, objects};
use s3s::{S3Result, s3_error};

use crate::objects::attributes;

/// The highest number of a part, as in S3.
pub(crate) const PARTS_MAX: i32 = 10_000;
/// The attribute that holds the sizes as runs, such as `5242880*3,100*1`.
pub(crate) const PART_SIZES: &str = "s3.parts";
/// The longest value of that attribute, which every read of the object fetches.
const BYTES_MAX: usize = 4096;

/// Returns `number`. Fails with `InvalidArgument` if no part can have it.
pub(crate) fn check_part_number(number: i32) -> S3Result<i32> {
    match number {
        1..=PARTS_MAX => Ok(number),
        _ => Err(s3_error!(
            InvalidArgument,
            "The part number must be between 1 and {PARTS_MAX}."
        )),
    }
}

/// Returns the attribute for parts with `sizes`, or `None` if they are too irregular to be stored.
pub(crate) fn attribute(sizes: &[u64]) -> Option<AttributeChange> {
    let runs = sizes.chunk_by(u64::eq).map(|run| format!("{}*{}", run[0], run.len()));
    let text = Vec::from_iter(runs).join(",");
    (text.len() <= BYTES_MAX).then(|| attributes::set(PART_SIZES, text))
}

/// Returns the sizes of the parts of `object`, or `None` if none are stored or its bytes were changed since.
pub(crate) fn of(object: &Metadata) -> Option<Vec<u64>> {
    objects::stored_etag(object)?;
    parse(attributes::text(object, PART_SIZES)?, object.entry.length)
}

/// Any client of the cluster can set the attribute, so its sizes count only if they add up to `length`.
fn parse(text: &str, length: u64) -> Option<Vec<u64>> {
    let mut sizes = Vec::new();
    for run in text.split(',') {
        let (size, count) = run.split_once('*')?;
        let total = sizes.len() + usize::from(count.parse::<u16>().ok()?);
        if total > PARTS_MAX as usize {
            return None;
        }
        sizes.resize(total, size.parse().ok()?);
    }
    let sum = sizes.iter().copied().try_fold(0, u64::checked_add)?;
    (sum == length && !sizes.is_empty()).then_some(sizes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_sizes_that_fit_the_object_count() {
        assert_eq!(attribute(&[5, 5, 0]), Some(attributes::set(PART_SIZES, "5*2,0*1")));
        assert_eq!(attribute(&Vec::from_iter(0..1000)), None);
        assert_eq!(parse("5*2,0*1", 10).unwrap(), [5, 5, 0]);
        for text in ["", "10", "5*3", "10*1,0*10000", "18446744073709551615*1,11*1"] {
            assert_eq!(parse(text, 10), None, "{text}");
        }
    }
}
