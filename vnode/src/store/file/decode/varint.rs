//! Variable-length integers. Each function consumes its number from the front of `bytes`.

/// Reads an unsigned LEB128 number.
#[inline]
pub(super) fn unsigned(bytes: &mut &[u8]) -> Option<u64> {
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

/// Reads a count or a length.
#[inline]
pub(super) fn size(bytes: &mut &[u8]) -> Option<usize> {
    usize::try_from(unsigned(bytes)?).ok()
}

/// Reads a zigzag-encoded number.
#[inline]
pub(super) fn signed(bytes: &mut &[u8]) -> Option<i64> {
    let value = unsigned(bytes)?;
    Some((value >> 1).cast_signed() ^ -(value & 1).cast_signed())
}
