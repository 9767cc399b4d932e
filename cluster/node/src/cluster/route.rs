//! Decides whether calls reach a peer directly or through a third node. No I/O.

use std::time::Duration;

use model::DnodeId;
use tokio::time::Instant;

/// A peer is searched for after this much silence, which is three heartbeats. With [`PROBE_TIMEOUT`], a new route is in
/// use before the failure detector gives up.
pub(super) const SILENCE: Duration = Duration::from_millis(600);
pub(super) const PROBE_TIMEOUT: Duration = Duration::from_millis(400);
/// A probe through a relay involves three nodes. If they are busy, a slow route is better than none.
pub(super) const RELAY_TIMEOUT: Duration = Duration::from_secs(2);
/// The pause between two searches for one peer.
const SEARCH_PAUSE: Duration = Duration::from_millis(500);
/// How many probes in a row a repaired link must answer. Each change of route interrupts the calls in flight.
const REPAIRED_PROBES: u32 = 4;
/// How many relays one search tries.
const RELAYS_MAX: usize = 3;

/// How calls reach a peer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Route {
    #[default]
    Direct,
    Through(DnodeId),
}

/// The routes on which a peer has answered one round of probes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Answers {
    pub direct: bool,
    /// Relays are tried only while the peer is silent.
    pub relay: Option<DnodeId>,
}

/// The search for the route to one peer.
#[derive(Debug, Default)]
pub(super) struct Search {
    is_running: bool,
    paused_until: Option<Instant>,
    rounds: usize,
    direct_answers: u32,
}

impl Search {
    /// Starts a round of probes if one is due, and returns which of the `candidates` it tries as relays.
    pub fn start(
        &mut self,
        route: Route,
        is_silent: bool,
        candidates: &[DnodeId],
        now: Instant,
    ) -> Option<Vec<DnodeId>> {
        let is_needed = route != Route::Direct || (is_silent && !candidates.is_empty());
        if !is_needed || self.is_running || self.paused_until.is_some_and(|until| now < until) {
            return None;
        }
        let first = self.rounds.wrapping_mul(RELAYS_MAX).checked_rem(candidates.len()).unwrap_or(0);
        let count = if is_silent { candidates.len().min(RELAYS_MAX) } else { 0 };
        (self.is_running, self.rounds) = (true, self.rounds.wrapping_add(1));
        Some(candidates.iter().copied().cycle().skip(first).take(count).collect())
    }

    /// The route to use from now on. `is_silent` tells whether `route` is still without answers.
    pub fn finish(&mut self, route: Route, is_silent: bool, answers: Answers, now: Instant) -> Route {
        (self.is_running, self.paused_until) = (false, Some(now + SEARCH_PAUSE));
        self.direct_answers = if answers.direct { self.direct_answers + 1 } else { 0 };
        let next = match answers {
            Answers { direct: true, .. } if is_silent || self.direct_answers >= REPAIRED_PROBES => {
                Route::Direct
            }
            Answers { direct: false, relay: Some(relay) } if is_silent => Route::Through(relay),
            _ => route,
        };
        if next == Route::Direct {
            self.direct_answers = 0;
        }
        next
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RELAY: DnodeId = DnodeId(2);
    const THROUGH: Route = Route::Through(RELAY);
    const DIRECT: Answers = Answers { direct: true, relay: Some(RELAY) };
    const RELAYED: Answers = Answers { direct: false, relay: Some(RELAY) };
    const NONE: Answers = Answers { direct: false, relay: None };

    #[test]
    fn a_relay_is_used_only_for_a_silent_peer_that_answers_nowhere_else() {
        let finish =
            |is_silent, answers| Search::default().finish(Route::Direct, is_silent, answers, Instant::now());
        assert_eq!(finish(true, RELAYED), THROUGH);
        assert_eq!(finish(false, RELAYED), Route::Direct, "a heartbeat was answered meanwhile");
        assert_eq!(finish(true, DIRECT), Route::Direct);
        assert_eq!(finish(true, NONE), Route::Direct);
    }

    #[test]
    fn a_link_that_flaps_is_not_used_while_the_relay_works() {
        let (mut search, now) = (Search::default(), Instant::now());
        let rounds = [DIRECT, DIRECT, DIRECT, NONE, DIRECT, DIRECT, DIRECT];
        assert_eq!(rounds.map(|answers| search.finish(THROUGH, false, answers, now)), [THROUGH; 7]);
        assert_eq!(search.finish(THROUGH, false, DIRECT, now), Route::Direct);
        assert_eq!(search.finish(THROUGH, false, DIRECT, now), THROUGH, "the count starts again");
        assert_eq!(search.finish(THROUGH, true, DIRECT, now), Route::Direct, "the relay has failed");
    }

    #[test]
    fn searches_are_paced_and_try_every_candidate_in_turn() {
        let (mut search, now) = (Search::default(), Instant::now());
        let candidates = [1, 2, 3, 4].map(DnodeId);
        assert_eq!(search.start(Route::Direct, false, &candidates, now), None);
        assert_eq!(search.start(Route::Direct, true, &[], now), None);
        assert_eq!(search.start(Route::Direct, true, &candidates, now), Some([1, 2, 3].map(DnodeId).into()));
        assert_eq!(search.start(Route::Direct, true, &candidates, now), None, "it is running");
        search.finish(Route::Direct, true, NONE, now);
        assert_eq!(search.start(Route::Direct, true, &candidates, now), None, "it has just run");
        let later = now + SEARCH_PAUSE;
        assert_eq!(
            search.start(Route::Direct, true, &candidates, later),
            Some([4, 1, 2].map(DnodeId).into())
        );
        assert_eq!(Search::default().start(THROUGH, false, &candidates, now), Some(Vec::new()));
    }
}
