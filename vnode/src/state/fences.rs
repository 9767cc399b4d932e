//! The newest epoch of each stream that writes to this vnode, and the version of the mnode's newest order.

use crate::record::{Fence, FenceOwner};

/// The streams remembered. The one whose epoch was raised longest ago is evicted first.
const STREAMS_MAX: usize = 4_096;

/// A function of the log, and so the same on every replica.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Fences {
    /// One for each stream, in the order in which they were raised.
    pub(crate) fences: Vec<Fence>,
}

impl Fences {
    pub(crate) fn epoch(&self, owner: FenceOwner) -> Option<u64> {
        self.fences.iter().rfind(|fence| fence.owner == owner).map(|fence| fence.epoch)
    }

    /// For a vnode that no earlier order can reach: the child of a split, or one with a restored mnode.
    pub(crate) fn forget_orders(&mut self) {
        self.fences.retain(|fence| fence.owner != FenceOwner::Orders);
    }

    pub(super) fn raise(&mut self, fence: Fence) {
        self.raise_evicting(fence, 0);
    }

    pub(super) fn raise_sparing_orders(&mut self, fence: Fence) {
        let are_orders_oldest = self.fences.first().is_some_and(|oldest| oldest.owner == FenceOwner::Orders);
        self.raise_evicting(fence, usize::from(are_orders_oldest));
    }

    /// Evicts the fence at `position` if there is no room.
    fn raise_evicting(&mut self, fence: Fence, position: usize) {
        if self.epoch(fence.owner) >= Some(fence.epoch) {
            return;
        }
        self.fences.retain(|known| known.owner != fence.owner);
        if self.fences.len() >= STREAMS_MAX {
            self.fences.remove(position);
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
        (0..STREAMS_MAX as u64).for_each(|stream| fences.raise(Fence::of_stream(stream, 5)));
        fences.raise(Fence::of_stream(0, 6));
        fences.raise(Fence::of_stream(2, 4));
        fences.raise(Fence::of_stream(9_999, 1));
        assert_eq!(
            [0, 1, 2, 9_999].map(|stream| fences.epoch(FenceOwner::Stream(stream))),
            [Some(6), None, Some(5), Some(1)]
        );
    }

    #[test]
    fn only_the_record_of_level_10_evicts_the_fence_of_orders() {
        let mut fences = Fences::default();
        fences.raise(Fence::of_orders(model::Version(7)));
        (0..STREAMS_MAX as u64).for_each(|stream| fences.raise_sparing_orders(Fence::of_stream(stream, 5)));
        assert_eq!(
            [FenceOwner::Orders, 0.into(), 1.into()].map(|owner| fences.epoch(owner)),
            [Some(7), None, Some(5)]
        );
        fences.raise(Fence::of_stream(9_999, 1));
        assert_eq!(fences.epoch(FenceOwner::Orders), None);
    }
}
