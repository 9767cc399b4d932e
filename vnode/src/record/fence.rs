//! The epochs with which a vnode refuses outdated writers.

use model::Version;
use serde::{Deserialize, Serialize};

/// A vnode refuses the writes and deletes that carry a fence once it knows a higher epoch of the fence's owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fence {
    /// Whose epoch it is.
    #[serde(rename = "stream")]
    pub owner: FenceOwner,
    /// A stream's rises when a node takes the stream over, and when it is paused or dropped.
    pub epoch: u64,
}

/// What a [`Fence`] belongs to. It is stored and sent as a stream's id, whose three highest values stand for the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "u64", into = "u64")]
pub enum FenceOwner {
    /// The stream with this id.
    Stream(u64),
    /// The mnode's orders. The epoch is a version of the mnode.
    Orders,
    /// See [`Fence::SYNC`].
    Sync,
    /// The holder of a claim, whose number is the epoch. No record has this owner.
    Claim,
}

impl From<FenceOwner> for u64 {
    fn from(owner: FenceOwner) -> Self {
        match owner {
            FenceOwner::Stream(id) => id,
            FenceOwner::Orders => Self::MAX,
            FenceOwner::Sync => Self::MAX - 1,
            FenceOwner::Claim => Self::MAX - 2,
        }
    }
}

impl From<u64> for FenceOwner {
    fn from(id: u64) -> Self {
        let others = [Self::Orders, Self::Sync, Self::Claim];
        others.into_iter().find(|owner| u64::from(*owner) == id).unwrap_or(Self::Stream(id))
    }
}

impl Fence {
    /// Refuses nothing. Setting it only makes the applied records durable.
    pub const SYNC: Self = Self { owner: FenceOwner::Sync, epoch: 0 };

    /// Identifies one run of a stream.
    #[must_use]
    pub const fn of_stream(id: u64, epoch: u64) -> Self {
        Self { owner: FenceOwner::Stream(id), epoch }
    }

    /// Marks a request as that of the `holder` of a claim on its tables.
    #[must_use]
    pub const fn of_claim(holder: u64) -> Self {
        Self { owner: FenceOwner::Claim, epoch: holder }
    }

    /// The argument of [`Self::of_claim`], if it was made by that.
    pub(crate) fn holder(self) -> Option<u64> {
        (self.owner == FenceOwner::Claim).then_some(self.epoch)
    }

    /// Refuses the orders that the mnode issued before it had applied `version`.
    pub(crate) const fn of_orders(version: Version) -> Self {
        Self { owner: FenceOwner::Orders, epoch: version.0 }
    }
}
