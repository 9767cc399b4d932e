//! Unpacks numbers of a fixed bit width, least significant bit first.

/// The widest number that one unaligned 64-bit load always contains.
const LOAD_WIDTH_MAX: usize = 56;

/// Turns unpacked numbers into values. It is passed by value, so that its state stays in registers.
pub(super) trait Transform: Copy {
    type Value;

    fn apply(&mut self, number: u64) -> Self::Value;
}

/// Fills `values` from the start of `bytes`, which should extend to the end of the page: the last eight bytes take
/// a slower path.
#[inline]
pub(super) fn unpack<T: Transform>(
    bytes: &[u8],
    width: usize,
    values: &mut [T::Value],
    mut transform: T,
) -> Option<T> {
    if width > 64 || bytes.len() < (values.len() * width).div_ceil(8) {
        return None;
    }
    if width == 0 {
        values.iter_mut().for_each(|value| *value = transform.apply(0));
        return Some(transform);
    }
    let (groups, _) = values.as_chunks_mut::<8>();
    macro_rules! by_width {
        ($($width:literal)*) => {
            match width {
                $($width => unpack_fixed::<T, $width>(bytes, groups, transform),)*
                ..=LOAD_WIDTH_MAX => unpack_groups(bytes, width, groups, transform),
                _ => (0, transform),
            }
        };
    }
    let (done, mut transform) =
        by_width!(1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18 19 20 21 22 23 24 25 26 27 28 29 30 31 32);
    for (at, value) in values.iter_mut().enumerate().skip(done * 8) {
        *value = transform.apply(word_at(bytes, at * width) & mask(width));
    }
    Some(transform)
}

/// With a constant width, all offsets, shifts and bounds checks of a group are resolved at compile time.
#[inline(never)]
fn unpack_fixed<T: Transform, const WIDTH: usize>(
    bytes: &[u8],
    groups: &mut [[T::Value; 8]],
    transform: T,
) -> (usize, T) {
    unpack_groups(bytes, WIDTH, groups, transform)
}

/// Unpacks the groups of eight numbers that at least eight more bytes follow, and returns their count.
#[inline(always)]
fn unpack_groups<T: Transform>(
    mut bytes: &[u8],
    width: usize,
    groups: &mut [[T::Value; 8]],
    mut transform: T,
) -> (usize, T) {
    for (done, group) in groups.iter_mut().enumerate() {
        if bytes.len() < width + 8 {
            return (done, transform);
        }
        for (at, value) in group.iter_mut().enumerate() {
            let bit = at * width;
            let word = bytes.get(bit / 8..).and_then(<[u8]>::first_chunk).copied().unwrap_or_default();
            *value = transform.apply((u64::from_le_bytes(word) >> (bit % 8)) & mask(width));
        }
        bytes = bytes.get(width..).unwrap_or_default();
    }
    (groups.len(), transform)
}

/// The 64 bits from position `bit` on. Bits past the end are zero.
#[inline]
#[expect(clippy::cast_possible_truncation, reason = "takes the low 64 bits")]
pub(super) fn word_at(bytes: &[u8], bit: usize) -> u64 {
    let rest = bytes.get(bit / 8..).unwrap_or_default();
    let window = rest.first_chunk().copied().unwrap_or_else(|| {
        let mut window = [0; 16];
        window.iter_mut().zip(rest).for_each(|(to, from)| *to = *from);
        window
    });
    (u128::from_le_bytes(window) >> (bit % 8)) as u64
}

/// A word whose low `width` bits are set, for a width from 1 to 64.
#[inline(always)]
pub(super) fn mask(width: usize) -> u64 {
    u64::MAX >> (64 - width)
}
