//! Read buffers that are aligned to 64 bytes and reused once no slice of them is left.

use std::io;
use std::sync::{Arc, Weak};

use bytes::Bytes;

use super::spare_memory::SpareMemory;
use crate::format::ALIGN;

/// The allocator is fast enough for smaller buffers.
const SPARED_BYTES_MIN: usize = 64 << 10;

/// `len` bytes aligned to [`ALIGN`], at offset `start` of a slightly larger vector.
struct Aligned {
    memory: Vec<u8>,
    start: usize,
    len: usize,
    /// Gets the memory when the buffer is dropped.
    spares: Weak<SpareMemory>,
}

impl Aligned {
    fn new(len: usize, spares: Option<&Arc<SpareMemory>>) -> Self {
        let memory =
            spares.and_then(|spares| spares.take(len + ALIGN)).unwrap_or_else(|| vec![0; len + ALIGN]);
        let start = memory.as_ptr().addr().wrapping_neg() % ALIGN;
        Self { memory, start, len, spares: spares.map(Arc::downgrade).unwrap_or_default() }
    }

    fn capacity(&self) -> usize {
        self.memory.len() - ALIGN
    }

    fn bytes_mut(&mut self) -> &mut [u8] {
        &mut self.memory[self.start..self.start + self.len]
    }
}

impl Drop for Aligned {
    fn drop(&mut self) {
        if let Some(spares) = self.spares.upgrade() {
            spares.put(std::mem::take(&mut self.memory));
        }
    }
}

struct Shared(Arc<Aligned>);

impl AsRef<[u8]> for Shared {
    fn as_ref(&self) -> &[u8] {
        &self.0.memory[self.0.start..self.0.start + self.0.len]
    }
}

/// Allocates read buffers. It reuses the last one if no slice of it is left, because its pages are already mapped and
/// likely in the CPU cache. Otherwise a large one takes the memory of an earlier buffer that has been freed since.
#[derive(Default)]
pub struct ReadBuffer {
    last: Option<Arc<Aligned>>,
    /// `None` before the first large buffer.
    spares: Option<Arc<SpareMemory>>,
}

impl ReadBuffer {
    /// A buffer of `len` bytes, filled by `fill`, which must overwrite all of it.
    pub(crate) fn filled<E: From<io::Error>>(
        &mut self,
        len: usize,
        fill: impl FnOnce(&mut [u8]) -> Result<(), E>,
    ) -> Result<Bytes, E> {
        let last = self.last.take().filter(|last| Arc::strong_count(last) == 1 && last.capacity() >= len);
        let mut buffer = last.unwrap_or_else(|| Arc::new(self.allocate(len)));
        // Cannot fail: the buffer is not shared yet.
        let unused = Arc::get_mut(&mut buffer).ok_or_else(|| io::Error::from(io::ErrorKind::Other))?;
        unused.len = len;
        fill(unused.bytes_mut())?;
        self.last = Some(Arc::clone(&buffer));
        Ok(Bytes::from_owner(Shared(buffer)))
    }

    fn allocate(&mut self, len: usize) -> Aligned {
        if len < SPARED_BYTES_MIN {
            return Aligned::new(len, None);
        }
        let spares: &Arc<SpareMemory> = self.spares.get_or_insert_with(SpareMemory::shared);
        Aligned::new(len, Some(spares))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::collections::VecDeque;

    use super::*;

    #[test]
    fn aligned_and_reused_only_when_free() {
        let mut buffers = ReadBuffer::default();
        let mut get = |len, byte| {
            let bytes = buffers.filled(len, |b| {
                b.fill(byte);
                io::Result::Ok(())
            });
            bytes.unwrap()
        };
        let a = get(1000, 1);
        let a_slice = a.slice(10..20);
        let a_at = a.as_ptr();
        assert_eq!(a_at.addr() % ALIGN, 0);
        drop(a);
        let b = get(500, 2);
        assert_ne!(b.as_ptr(), a_at, "a slice of the first still lives");
        assert_eq!(a_slice, [1; 10].as_slice());
        let b_at = b.as_ptr();
        drop(b);
        assert_eq!(get(400, 3).as_ptr(), b_at);
    }

    #[test]
    fn queued_buffers_stay_intact_and_their_memory_is_reused() {
        const QUEUED: u8 = 4;
        let spares = Arc::new(SpareMemory::default());
        let mut buffers = ReadBuffer { last: None, spares: Some(Arc::clone(&spares)) };
        let mut queue = VecDeque::new();
        for number in 1..=20_u8 {
            let len = 2 * SPARED_BYTES_MIN - usize::from(number);
            let bytes = buffers.filled(len, |memory| {
                assert_eq!(memory[len / 2], number.saturating_sub(QUEUED), "only new memory is zeroed");
                memory.fill(number);
                io::Result::Ok(())
            });
            let bytes = bytes.unwrap();
            assert_eq!((bytes.len(), bytes.as_ptr().addr() % ALIGN), (len, 0));
            queue.push_back((number, bytes));
            if number >= QUEUED {
                let (number, oldest) = queue.pop_front().unwrap();
                assert!(oldest.iter().all(|byte| *byte == number));
            }
        }
        drop(buffers);
        assert_eq!(Arc::strong_count(&spares), 1, "queued buffers do not keep the spare memory");
    }
}
