//! Probes the peers that have stopped answering, and changes their routes.

use std::collections::BTreeMap;
use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, Either, join_all, select};
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use model::{DnodeId, Version};
use tokio::time::{Instant, MissedTickBehavior, timeout};

use super::connection::Lane;
use super::links::Links;
use super::route::{Answers, PROBE_TIMEOUT, RELAY_TIMEOUT, Route, SILENCE, Search};
use super::wire::Service;

const INTERVAL: Duration = Duration::from_millis(100);

/// Never returns. While every peer answers its heartbeats directly, it sends nothing.
pub(super) fn find_routes(links: &Links) -> BoxFuture<'_, ()> {
    Box::pin(async move {
        let mut ticks = tokio::time::interval(INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let (mut searches, mut probes) = (BTreeMap::<DnodeId, Search>::new(), FuturesUnordered::new());
        let broken_links = metrics::gauge!("tidemark_peer_broken_links");
        loop {
            tokio::select! {
                biased;
                Some((peer, answers)) = probes.next() => {
                    if let Some(search) = searches.get_mut(&peer) {
                        finish(links, peer, search, answers);
                    }
                }
                _ = ticks.tick() => {
                    let (all, now) = (links.all(), Instant::now());
                    searches.retain(|peer, _| all.contains_key(peer));
                    let answering = || all.iter().filter(|(_, link)| link.silence() < SILENCE);
                    let direct = answering().filter(|(_, link)| link.route() == Route::Direct);
                    let candidates = Vec::from_iter(direct.map(|(peer, _)| *peer));
                    broken_links.set(answering().filter(|(_, link)| link.route() != Route::Direct).count() as f64);
                    for (&peer, link) in &all {
                        let (search, is_silent) = (searches.entry(peer).or_default(), link.silence() >= SILENCE);
                        if let Some(relays) = search.start(link.route(), is_silent, &candidates, now) {
                            probes.push(probe(links, peer, relays));
                        }
                    }
                }
            }
        }
    })
}

fn probe(links: &Links, peer: DnodeId, relays: Vec<DnodeId>) -> BoxFuture<'_, (DnodeId, Answers)> {
    Box::pin(async move {
        let answers = |route, lane| {
            Box::pin(async move {
                let Ok(connection) = links.connection_by(route, peer, lane) else { return false };
                connection.call(Service::Host, Version::ZERO, Bytes::new()).await.is_ok()
            }) as BoxFuture<'_, bool>
        };
        // After a partition, each connection recovers in its own time.
        let direct = [Lane::Raft, Lane::Requests].map(|lane| answers(Route::Direct, lane));
        let relayed = relays.into_iter().map(|relay| (relay, answers(Route::Through(relay), Lane::Raft)));
        (peer, await_answers(direct, relayed.collect()).await)
    })
}

/// Waits until the direct link has answered in both lanes, or else until it has timed out and one relay has answered.
async fn await_answers(
    direct: [BoxFuture<'_, bool>; 2],
    relayed: Vec<(DnodeId, BoxFuture<'_, bool>)>,
) -> Answers {
    let direct = timeout(PROBE_TIMEOUT, join_all(direct))
        .map(|lanes| lanes.is_ok_and(|lanes| !lanes.contains(&false)));
    let relayed =
        relayed.into_iter().map(|(relay, probe)| probe.map(move |answered| answered.then_some(relay)));
    let mut answering = relayed.collect::<FuturesUnordered<_>>().filter_map(std::future::ready);
    let relay = timeout(RELAY_TIMEOUT, answering.next()).map(|first| first.ok().flatten());
    match select(pin!(direct), pin!(relay)).await {
        Either::Left((true, _)) => Answers { direct: true, relay: None },
        Either::Left((false, relay)) => Answers { direct: false, relay: relay.await },
        Either::Right((relay, direct)) => Answers { direct: direct.await, relay },
    }
}

fn finish(links: &Links, peer: DnodeId, search: &mut Search, answers: Answers) {
    let Ok(link) = links.link(peer) else { return };
    let route = search.finish(link.route(), link.silence() >= SILENCE, answers, Instant::now());
    if route == link.route() {
        return;
    }
    match route {
        Route::Direct => tracing::info!(dnode = %peer, "the direct link to a peer works again"),
        Route::Through(relay) => {
            tracing::warn!(dnode = %peer, %relay, "the direct link to a peer is broken, using a relay");
        }
    }
    metrics::counter!("tidemark_peer_route_changes_total").increment(1);
    link.set_route(route);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(millis: u64, answer: bool) -> BoxFuture<'static, bool> {
        Box::pin(tokio::time::sleep(Duration::from_millis(millis)).map(move |()| answer))
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_relay_is_found_behind_one_that_fails_and_one_that_hangs() {
        let relayed = [(2, after(1, false)), (3, after(60_000, true)), (4, after(1_500, true))];
        let relayed = relayed.map(|(relay, probe)| (DnodeId(relay), probe));
        let answers = await_answers([after(1, true), after(60_000, true)], relayed.into()).await;
        assert_eq!((answers.direct, answers.relay), (false, Some(DnodeId(4))));
    }

    #[tokio::test(start_paused = true)]
    async fn a_direct_answer_ends_the_round() {
        let relayed = vec![(DnodeId(2), after(1_500, true))];
        let answers = await_answers([after(1, true), after(2, true)], relayed).await;
        assert_eq!((answers.direct, answers.relay), (true, None));
    }
}
