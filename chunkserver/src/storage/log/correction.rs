//! Corrects a single flipped bit by means of a CRC-32, which tells where in the data that bit is.

use gabion_protocol::checksum;

const POLYNOMIAL: u32 = 0xedb8_8320;

/// Makes `bytes` match `crc` if they, or `crc` itself, differ from the original by at most one bit. Returns whether they did.
///
/// Worse damage passes for a single bit with a probability of 2⁻³² for each bit of `bytes`. Do not use this on an interrupted write.
pub(super) fn correct(bytes: &mut [u8], crc: u32) -> bool {
    let difference = checksum::crc(bytes) ^ crc;
    if difference.count_ones() <= 1 {
        return true;
    }
    // How the CRC changes if one bit is flipped. This depends only on the bit's distance from the end.
    let mut effect = 1_u32;
    for bit in (0..bytes.len() * 8).rev() {
        effect = (effect >> 1) ^ ((effect & 1) * POLYNOMIAL);
        if effect == difference {
            bytes[bit / 8] ^= 1 << (bit % 8);
            return true;
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_one_bit_is_corrected_and_two_are_not() {
        let original = Vec::from_iter(0..60_u8);
        let crc = checksum::crc(&original);
        for bit in 0..original.len() * 8 {
            let mut bytes = original.clone();
            bytes[bit / 8] ^= 1 << (bit % 8);
            let mut twice = bytes.clone();
            twice[(bit / 8 + 7) % 60] ^= 1;
            assert!(correct(&mut bytes, crc) && bytes == original, "bit {bit}");
            assert!(!correct(&mut twice, crc), "bit {bit}");
        }
    }
}
