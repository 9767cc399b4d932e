//! Variable-length integers. Each function consumes its number from the front of `bytes`.

use model::varint;

/// Reads a count or a length.
#[inline]
pub(super) fn size(bytes: &mut &[u8]) -> Option<usize> {
    usize::try_from(varint::read(bytes)?).ok()
}

/// Reads a zigzag-encoded number.
#[inline]
pub(super) fn signed(bytes: &mut &[u8]) -> Option<i64> {
    varint::read(bytes).map(varint::unzigzag)
}
