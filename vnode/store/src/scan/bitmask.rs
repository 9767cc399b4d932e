//! Builds bit masks from a test of each value.

use arrow_buffer::{BooleanBuffer, Buffer};

/// Multiplying eight bytes of 0 or 1 by this collects them as bits in the highest byte.
const PACK: u64 = 0x0102_0408_1020_4080;

/// One bit for each value. The results go to bytes first, because the compiler vectorizes only that loop.
pub(super) fn mask_of<T: Copy>(values: &[T], test: impl Fn(T) -> bool) -> BooleanBuffer {
    let word = |values: &[T]| {
        let mut bytes = [0u8; 64];
        bytes.iter_mut().zip(values).for_each(|(byte, value)| *byte = u8::from(test(*value)));
        let groups = bytes.as_chunks::<8>().0.iter().enumerate();
        let bits =
            groups.map(|(at, group)| (u64::from_le_bytes(*group).wrapping_mul(PACK) >> 56) << (8 * at));
        bits.fold(0, |word, bits| word | bits).to_le()
    };
    let (chunks, rest) = values.as_chunks::<64>();
    let mut words = Vec::with_capacity(chunks.len() + 1);
    words.extend(chunks.iter().map(|chunk| word(chunk)));
    words.push(word(rest));
    BooleanBuffer::new(Buffer::from_vec(words), 0, values.len())
}
