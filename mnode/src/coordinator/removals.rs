//! Remembers why consumers were removed, for the error of their next call. The list is bounded and in memory. After an
//! entry is evicted or the leader changes, the consumer gets a plain 0x03E6.

use std::collections::VecDeque;

use model::{ConsumerId, Error};

use crate::state::RemovalReason;

/// The oldest entries are evicted beyond this number.
const REMOVALS_MAX: usize = 1_024;

#[derive(Debug, Default)]
pub(super) struct Removals(VecDeque<(ConsumerId, RemovalReason)>);

impl Removals {
    fn forget(&mut self, consumer: ConsumerId) {
        self.0.retain(|(id, _)| *id != consumer);
    }

    fn add(&mut self, consumer: ConsumerId, reason: RemovalReason) {
        self.forget(consumer);
        self.0.push_back((consumer, reason));
        if self.0.len() > REMOVALS_MAX {
            self.0.pop_front();
        }
    }
}

impl super::Coordinator {
    /// Records why a consumer is being removed.
    pub fn removed(&mut self, consumer: ConsumerId, reason: RemovalReason) {
        self.removals.add(consumer, reason);
    }

    /// Call when the consumer subscribes again.
    pub(super) fn forget_removal(&mut self, consumer: ConsumerId) {
        self.removals.forget(consumer);
    }

    /// Why a consumer was removed. With `user`, only if the consumer belonged to that user.
    #[must_use]
    pub fn why_removed(&self, consumer: ConsumerId, user: Option<&str>) -> Option<Error> {
        let (_, reason) = self.removals.0.iter().find(|(id, _)| *id == consumer)?;
        user.is_none_or(|user| user == reason.user).then(|| reason.error.clone())
    }
}

#[cfg(test)]
mod tests {
    use model::Code;

    use super::*;
    use crate::coordinator::Coordinator;

    #[test]
    fn the_latest_reasons_are_kept_and_shown_only_to_their_users() {
        let mut coordinator = Coordinator::default();
        let reason = |n: u64| RemovalReason {
            user: "u".into(),
            error: Error::with(Code::ConsumerNotExist, n.to_string()),
        };
        for n in 0..REMOVALS_MAX as u64 + 5 {
            coordinator.removed(ConsumerId(n), reason(n));
        }
        assert_eq!(coordinator.removals.0.len(), REMOVALS_MAX);
        assert!(coordinator.why_removed(ConsumerId(4), None).is_none());
        assert!(coordinator.why_removed(ConsumerId(5), Some("u")).is_some());
        assert!(coordinator.why_removed(ConsumerId(5), Some("another")).is_none());
        coordinator.subscribed(ConsumerId(5));
        assert!(coordinator.why_removed(ConsumerId(5), None).is_none());
    }
}
