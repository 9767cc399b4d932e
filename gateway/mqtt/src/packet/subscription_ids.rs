//! The subscription identifiers of one delivery.

use std::num::NonZeroU32;

/// The identifiers of the subscriptions that a message matches, in order and each once. A single one needs no allocation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum SubscriptionIds {
    #[default]
    None,
    One(u32),
    Many(Box<[u32]>),
}

impl SubscriptionIds {
    pub fn as_slice(&self) -> &[u32] {
        match self {
            Self::None => &[],
            Self::One(id) => std::slice::from_ref(id),
            Self::Many(ids) => ids,
        }
    }
}

impl From<Option<NonZeroU32>> for SubscriptionIds {
    fn from(id: Option<NonZeroU32>) -> Self {
        id.map_or(Self::None, |id| Self::One(id.get()))
    }
}

impl FromIterator<u32> for SubscriptionIds {
    fn from_iter<I: IntoIterator<Item = u32>>(ids: I) -> Self {
        let mut ids = ids.into_iter();
        let Some(first) = ids.next() else { return Self::None };
        let mut all: Vec<u32> = ids.filter(|&id| id != first).collect();
        if all.is_empty() {
            return Self::One(first);
        }
        all.push(first);
        all.sort_unstable();
        all.dedup();
        Self::Many(all.into())
    }
}
