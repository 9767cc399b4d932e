//! Unsigned LEB128: seven bits in each byte, the lowest first, and the high bit set in all bytes but the last.
//!
//! WAL records, Parquet, Protocol Buffers, Kafka, MQTT and TDengine's messages all use it. The functions are inlined,
//! because they run for each row.

/// The length of the largest number.
pub const BYTES_MAX: usize = 10;

/// Passes the bytes of `value` to `push`.
#[inline]
pub fn write(mut value: u64, mut push: impl FnMut(u8)) {
    while value >= 0x80 {
        push(value.to_le_bytes()[0] | 0x80);
        value >>= 7;
    }
    push(value.to_le_bytes()[0]);
}

/// Appends `value`.
#[inline]
pub fn put(value: u64, out: &mut Vec<u8>) {
    write(value, |byte| out.push(byte));
}

/// The number of bytes that [`put`] appends.
#[inline]
#[must_use]
pub const fn length(value: u64) -> usize {
    (value | 1).ilog2() as usize / 7 + 1
}

/// Consumes a number from the front of `bytes`, and drops its bits above 64. `None` if it does not end within `bytes`, or
/// within [`BYTES_MAX`].
#[inline]
pub fn read(bytes: &mut &[u8]) -> Option<u64> {
    let mut value = 0;
    for shift in (0..u64::BITS).step_by(7) {
        let byte = *bytes.split_off_first()?;
        value |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(value);
        }
    }
    None
}

/// Maps 0, -1, 1, -2 to 0, 1, 2, 3, so that a number near zero is short on either side.
#[inline]
#[must_use]
pub const fn zigzag(value: i64) -> u64 {
    ((value << 1) ^ (value >> 63)).cast_unsigned()
}

/// The inverse of [`zigzag`].
#[inline]
#[must_use]
pub const fn unzigzag(value: u64) -> i64 {
    (value >> 1).cast_signed() ^ -(value & 1).cast_signed()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn encoded(value: u64) -> Vec<u8> {
        let mut bytes = Vec::new();
        put(value, &mut bytes);
        bytes
    }

    #[test]
    fn the_lowest_bits_come_first() {
        assert_eq!(encoded(0), [0]);
        assert_eq!(encoded(127), [0x7f]);
        assert_eq!(encoded(128), [0x80, 1]);
        assert_eq!(encoded(624_485), [0xe5, 0x8e, 0x26]);
        assert_eq!(encoded(u64::MAX).len(), BYTES_MAX);
    }

    #[test]
    fn numbers_of_every_length_round_trip() {
        for value in (0..u64::BITS).flat_map(|bit| [(1_u64 << bit) - 1, 1 << bit]).chain([u64::MAX]) {
            let mut bytes = encoded(value);
            assert_eq!(bytes.len(), length(value), "{value}");
            bytes.push(7);
            let mut rest = bytes.as_slice();
            assert_eq!(read(&mut rest), Some(value));
            assert_eq!(rest, [7]);
        }
    }

    #[test]
    fn a_truncated_or_overlong_number_is_refused() {
        let overlong = [[0x80_u8; BYTES_MAX].as_slice(), &[0]].concat();
        for bytes in [vec![], vec![0x80], overlong] {
            assert_eq!(read(&mut bytes.as_slice()), None, "{bytes:?}");
        }
    }

    #[test]
    fn zigzag_alternates_the_sign() {
        for (value, bits) in
            [(0, 0), (-1, 1), (1, 2), (-2, 3), (i64::MAX, u64::MAX - 1), (i64::MIN, u64::MAX)]
        {
            assert_eq!((zigzag(value), unzigzag(bits)), (bits, value));
        }
    }
}
