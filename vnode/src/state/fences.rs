//! The newest epoch of each stream that writes to this vnode, and the version of the mnode's newest order.

use crate::record::Fence;

/// The streams remembered. The one whose epoch was raised longest ago is evicted first.
const STREAMS_MAX: usize = 4_096;

/// A function of the log, and so the same on every replica.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Fences {
    /// One for each stream, in the order in which they were raised.
    pub(crate) fences: Vec<Fence>,
}

impl Fences {
    pub(crate) fn epoch(&self, stream: u64) -> Option<u64> {
        self.fences.iter().rfind(|fence| fence.stream == stream).map(|fence| fence.epoch)
    }

    /// For a vnode that no earlier order can reach: the child of a split, or one with a restored mnode.
    pub(crate) fn forget_orders(&mut self) {
        self.fences.retain(|fence| fence.stream != Fence::ORDERS);
    }

    pub(super) fn raise(&mut self, fence: Fence) {
        if self.epoch(fence.stream) >= Some(fence.epoch) {
            return;
        }
        self.fences.retain(|known| known.stream != fence.stream);
        if self.fences.len() >= STREAMS_MAX {
            self.fences.remove(0);
        }
        self.fences.push(fence);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn epochs_only_rise_and_the_stream_raised_longest_ago_is_evicted() {
        let mut fences = Fences::default();
        (0..STREAMS_MAX as u64).for_each(|stream| fences.raise(Fence { stream, epoch: 5 }));
        fences.raise(Fence { stream: 0, epoch: 6 });
        fences.raise(Fence { stream: 2, epoch: 4 });
        fences.raise(Fence { stream: 9_999, epoch: 1 });
        assert_eq!([0, 1, 2, 9_999].map(|stream| fences.epoch(stream)), [Some(6), None, Some(5), Some(1)]);
    }
}
