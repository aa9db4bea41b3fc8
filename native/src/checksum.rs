//! CRC-32C checksums, which etcd uses for the chained checksums in its WAL and for its hashes.

use std::sync::OnceLock;

/// Extends `running`, the checksum of the preceding data, with `data`.
pub fn extend(running: u32, data: &[u8]) -> u32 {
    crc32c::crc32c_append(running, data)
}

/// Combines the checksums of two pieces of data into the checksum of their concatenation. `length` is the size of the
/// second piece in bytes.
pub fn join(first: u32, second: u32, length: usize) -> u32 {
    static SHIFTS: OnceLock<Vec<Shift>> = OnceLock::new();
    let shifts = SHIFTS.get_or_init(Shift::powers);
    let (mut shifted, mut left) = (first, length);
    for shift in shifts {
        if left == 0 {
            break;
        }
        if left & 1 == 1 {
            shifted = shift.of(shifted);
        }
        left >>= 1;
    }
    shifted ^ second
}

/// Lookup tables that advance a checksum over a fixed number of zero bytes. The operation is linear, so one table per
/// checksum byte is sufficient.
struct Shift([[u32; 256]; 4]);

impl Shift {
    /// Builds the tables for shifts of 1, 2, 4, ... bytes.
    fn powers() -> Vec<Self> {
        const POLYNOMIAL: u32 = 0x82f6_3b78;
        let by_bit = |sum: u32| (sum >> 1) ^ if sum & 1 == 1 { POLYNOMIAL } else { 0 };
        let mut shifts = vec![Self::new(|sum| (0..8).fold(sum, |sum, _| by_bit(sum)))];
        for _ in 1..usize::BITS {
            let last = &shifts[shifts.len() - 1];
            let next = Self::new(|sum| last.of(last.of(sum)));
            shifts.push(next);
        }
        shifts
    }

    fn new(map: impl Fn(u32) -> u32) -> Self {
        Self(std::array::from_fn(|place| {
            std::array::from_fn(|byte| map((byte as u32) << (8 * place)))
        }))
    }

    fn of(&self, sum: u32) -> u32 {
        let bytes = sum.to_le_bytes().into_iter().zip(&self.0);
        bytes.fold(0, |found, (byte, table)| found ^ table[usize::from(byte)])
    }
}

#[cfg(test)]
mod tests {
    use super::{extend, join};

    #[test]
    fn pieces_have_the_checksum_of_the_whole() {
        assert_eq!(extend(0, b"123456789"), 0xe306_9283); // This is the standard check value for CRC-32C.
        assert_eq!(extend(extend(0, b"1234"), b"56789"), 0xe306_9283);
    }

    #[test]
    fn two_checksums_are_joined_without_the_pieces() {
        let data: Vec<u8> = (0..5000_u32)
            .map(|number| ((number * number) >> 3) as u8)
            .collect();
        for cut in [0, 1, 7, 255, 256, 4097, 5000] {
            let (first, second) = data.split_at(cut);
            let joined = join(extend(0, first), extend(0, second), second.len());
            assert_eq!(joined, extend(0, &data));
        }
    }
}
