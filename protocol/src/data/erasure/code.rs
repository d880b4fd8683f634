//! The arithmetic of parity: a Reed-Solomon code with a Cauchy matrix **[format]**.
//!
//! Bytes are elements of GF(2⁸) with the polynomial 0x11d. Parity shard i is the bytewise sum of the data shards j, each multiplied
//! by (128 ⊕ j) / ((128 + i) ⊕ j). Both count from 0, so the first parity shard is a plain XOR. Every square submatrix of a Cauchy
//! matrix is invertible, which is why any k shards yield all the others.

use fearless_simd::prelude::*;
use fearless_simd::{Level, dispatch, u8x16, u8x64};

use super::layout::Scheme;
use crate::limits::{DATA_SHARDS_MAX, PARITY_SHARDS_MAX};

const DATA_MAX: usize = DATA_SHARDS_MAX as usize;
const PARITY_MAX: usize = PARITY_SHARDS_MAX as usize;

/// The factor of each data shard in each parity shard.
pub static COEFFICIENTS: [[u8; DATA_MAX]; PARITY_MAX] = {
    let mut matrix = [[0; DATA_MAX]; PARITY_MAX];
    let mut cell = 0;
    while cell < PARITY_MAX * DATA_MAX {
        let (i, j) = (cell / DATA_MAX, cell % DATA_MAX);
        matrix[i][j] = multiply(128 ^ j as u8, inverse((128 + i as u8) ^ j as u8));
        cell += 1;
    }
    matrix
};

/// Bytes that are computed at a time.
const TILE: usize = 64;

/// Multiplies `byte` by two.
const fn double(byte: u8) -> u8 {
    (byte << 1) ^ ((byte >> 7) * 0x1d)
}

pub(super) const fn multiply(mut left: u8, mut right: u8) -> u8 {
    let mut product = 0;
    while right > 0 {
        product ^= left * (right & 1);
        (left, right) = (double(left), right >> 1);
    }
    product
}

/// Returns `value` to the power of 254, which is its inverse.
const fn inverse(value: u8) -> u8 {
    let (mut power, mut product, mut step) = (value, 1, 0);
    while step < 7 {
        power = multiply(power, power);
        product = multiply(product, power);
        step += 1;
    }
    product
}

/// Computes `length` bytes of the shard `target` from the bytes at the same offset in other shards. Each source comes with its
/// index, and counts as padded with zeros. This encodes if the sources are the data shards, and decodes otherwise.
///
/// Returns `None` unless the sources are as many different shards as the scheme has data shards.
#[must_use]
pub fn compute(scheme: Scheme, sources: &[(usize, &[u8])], target: usize, length: usize) -> Option<Vec<u8>> {
    let indexes: Vec<usize> = sources.iter().map(|(index, _)| *index).collect();
    let factors = factors(scheme, &indexes, target)?;
    let inputs: Vec<&[u8]> = sources.iter().map(|(_, bytes)| *bytes).collect();
    Some(weighted_sum(Level::new(), &factors, &inputs, length))
}

/// Returns the factor of each of the shards `sources` in the shard `target`, by Gauss-Jordan elimination.
pub(super) fn factors(scheme: Scheme, sources: &[usize], target: usize) -> Option<Vec<u8>> {
    let size = scheme.data();
    let shards = || sources.iter().copied().chain([target]);
    if sources.len() != size || shards().any(|shard| shard >= scheme.shards()) {
        return None;
    }
    let share = |shard: usize, data: usize| match shard.checked_sub(size) {
        Some(parity) => COEFFICIENTS[parity][data],
        None => u8::from(shard == data),
    };
    // There is one equation for each data shard: its shares in the sources must add up to its share in the target.
    let equation = |data| shards().map(|shard| share(shard, data)).collect();
    let mut equations: Vec<Vec<u8>> = (0..size).map(equation).collect();
    for column in 0..size {
        let found = (column..size).find(|row| equations[*row][column] != 0)?;
        equations.swap(column, found);
        let scale = inverse(equations[column][column]);
        let pivot: Vec<u8> = equations[column].iter().map(|value| multiply(*value, scale)).collect();
        for equation in &mut equations {
            let times = equation[column];
            for (value, subtracted) in equation.iter_mut().zip(&pivot) {
                *value ^= multiply(*subtracted, times);
            }
        }
        equations[column] = pivot;
    }
    Some(equations.iter().map(|equation| equation[size]).collect())
}

/// Returns the first `length` bytes of the sum of `inputs`, each multiplied by its factor. It uses the vector instructions of `level`.
pub(super) fn weighted_sum(level: Level, factors: &[u8], inputs: &[&[u8]], length: usize) -> Vec<u8> {
    dispatch!(level, simd => sum_of_tiles(simd, factors, inputs, length))
}

/// A product is the sum of the products of a byte's two halves, and one instruction looks many of those up in a table of 16 bytes.
/// This must be inlined, or it would be compiled without the instructions of `simd`.
#[inline(always)]
fn sum_of_tiles<S: Simd>(simd: S, factors: &[u8], inputs: &[&[u8]], length: usize) -> Vec<u8> {
    let mut terms = Vec::with_capacity(inputs.len());
    for (factor, input) in factors.iter().zip(inputs) {
        let low = u8x64::block_splat(u8x16::from_slice(simd, &products(*factor)));
        let high = u8x64::block_splat(u8x16::from_slice(simd, &products(multiply(*factor, 16))));
        terms.push((*input, low, high));
    }
    let mut output = Vec::with_capacity(length.next_multiple_of(TILE));
    for start in (0..length).step_by(TILE) {
        let mut sum = u8x64::splat(simd, 0);
        for (input, low, high) in &terms {
            let bytes = match input.get(start..start + TILE) {
                Some(tile) => u8x64::from_slice(simd, tile),
                None => u8x64::from_slice(simd, &pad(input.get(start..).unwrap_or_default())),
            };
            sum ^= low.swizzle_dyn_within_blocks(bytes & 15) ^ high.swizzle_dyn_within_blocks(bytes >> 4);
        }
        output.extend_from_slice(sum.as_slice());
    }
    output.truncate(length);
    output
}

/// Returns the products of `factor` with 0 to 15.
fn products(factor: u8) -> [u8; 16] {
    std::array::from_fn(|half| multiply(factor, half as u8))
}

/// Fills the end of an input up to a whole tile.
#[cold]
fn pad(rest: &[u8]) -> [u8; TILE] {
    let mut tile = [0; TILE];
    tile[..rest.len()].copy_from_slice(rest);
    tile
}
