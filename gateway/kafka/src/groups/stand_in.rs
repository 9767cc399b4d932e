//! Follows the broker that stands in for a coordinator without a listener.
//!
//! To clients its loss is a failover, although the mnode keeps its leader. So the coordinator loads its groups again, which
//! starts their sessions afresh.

use model::DnodeId;

/// How long the groups wait for a broker. Their members then time out, so that native consumers can take over.
const WAIT_MS_MAX: i64 = 600_000;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Change {
    None,
    /// No client can reach the coordinator.
    Waiting,
    /// A broker serves again.
    Replaced,
}

#[derive(Debug, Default)]
pub(super) struct StandIn {
    last: Option<DnodeId>,
    lost_ms: Option<i64>,
}

impl StandIn {
    /// `current` is the broker that serves the groups, if one is online. One that only gives way to another still forwards.
    pub fn follow(
        &mut self,
        current: Option<DnodeId>,
        is_online: impl Fn(DnodeId) -> bool,
        now_ms: i64,
    ) -> Change {
        let last = std::mem::replace(&mut self.last, current);
        if current.is_none() || last.is_some_and(|last| Some(last) != current && !is_online(last)) {
            self.lost_ms = self.lost_ms.or(Some(now_ms));
        }
        if current.is_some() {
            self.lost_ms.take().map_or(Change::None, |_| Change::Replaced)
        } else if self.lost_ms.is_some_and(|lost_ms| now_ms.saturating_sub(lost_ms) < WAIT_MS_MAX) {
            Change::Waiting
        } else {
            Change::None
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn follow(stand_in: &mut StandIn, online: &[DnodeId], now_ms: i64) -> Change {
        stand_in.follow(online.first().copied(), |id| online.contains(&id), now_ms)
    }

    #[test]
    fn only_the_loss_of_the_serving_broker_interrupts_the_groups() {
        let (mut stand_in, first, second) = (StandIn::default(), DnodeId(2), DnodeId(3));
        assert_eq!(follow(&mut stand_in, &[second], 0), Change::None);
        assert_eq!(follow(&mut stand_in, &[first, second], 1), Change::None);
        assert_eq!(follow(&mut stand_in, &[first], 2), Change::None);
        assert_eq!(follow(&mut stand_in, &[second], 3), Change::Replaced);
        assert_eq!(follow(&mut stand_in, &[second], 4), Change::None);
    }

    #[test]
    fn groups_wait_for_a_broker_for_a_limited_time() {
        let mut stand_in = StandIn::default();
        assert_eq!(follow(&mut stand_in, &[], 5), Change::Waiting);
        assert_eq!(follow(&mut stand_in, &[], 4 + WAIT_MS_MAX), Change::Waiting);
        assert_eq!(follow(&mut stand_in, &[], 5 + WAIT_MS_MAX), Change::None);
        assert_eq!(follow(&mut stand_in, &[DnodeId(2)], 6 + WAIT_MS_MAX), Change::Replaced);
    }
}
