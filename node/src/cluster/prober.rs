//! Probes the peers that have stopped answering, and changes their routes.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::future::{BoxFuture, join, join_all};
use futures::stream::FuturesUnordered;
use model::{DnodeId, Version};
use tokio::time::{Instant, MissedTickBehavior, timeout};

use super::connection::Lane;
use super::links::Links;
use super::route::{Answers, PROBE_TIMEOUT, Route, SILENCE, Search};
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
        let answers = |route, lane| async move {
            let Ok(connection) = links.connection_by(route, peer, lane) else { return false };
            let call = connection.call(Service::Host, Version::ZERO, Bytes::new());
            matches!(timeout(PROBE_TIMEOUT, call).await, Ok(Ok(_)))
        };
        // After a partition, each connection recovers in its own time.
        let direct = join(answers(Route::Direct, Lane::Raft), answers(Route::Direct, Lane::Requests));
        let relayed = Vec::from_iter(relays.iter().map(|relay| answers(Route::Through(*relay), Lane::Raft)));
        let ((raft, requests), relayed) = join(direct, join_all(relayed)).await;
        let relay = relays.into_iter().zip(relayed).find_map(|(relay, answered)| answered.then_some(relay));
        (peer, Answers { direct: raft && requests, relay })
    })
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
