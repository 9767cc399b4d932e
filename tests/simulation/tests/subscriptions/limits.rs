//! The SDK's consumers with the extreme limits that the settings allow. Each stays a member while it keeps its limits,
//! also across a stall of the server, and is removed once it stops polling or its heartbeats stop arriving.

use std::sync::Arc;
use std::time::Duration;

use client::{Consumer, ConsumerSettings, ConsumerState};
use futures::future::try_join_all;
use mnode::ROOT;
use model::Result;
use rand::SeedableRng as _;
use rand_chacha::ChaCha8Rng;
use tokio::time::{Instant, advance, sleep};

use crate::common::runtime::{self, ensure};
use crate::link::Link;
use crate::oracle::TICK;
use crate::schema::{EARLY, Member, QUERY_TOPIC, Traffic};
use crate::storm::Storm;
use crate::world::World;

/// The session timeout, the heartbeat interval and the poll interval, in milliseconds.
const LIMITS: [(u32, u32, u32); 6] = [
    (12_000, 3_000, 1_000),
    (12_000, 3_000, 3_000),
    (12_000, 3_000, 10_000),
    (6_000, 1_000, 1_000),
    (6_000, 5_000, 10_000),
    (6_000, 5_999, 6_000),
];
const PHASE: Duration = Duration::from_secs(40);
/// The longest poll interval, three of the longest heartbeat intervals, and four ticks.
const REMOVAL_MAX: Duration = Duration::from_secs(10 + 3 * 6).saturating_add(TICK.saturating_mul(4));

async fn join(world: &Arc<World>, number: usize, limits: (u32, u32, u32)) -> Result<(Consumer, Link)> {
    let link = Link::new(world, Member { number, group: EARLY }, ChaCha8Rng::seed_from_u64(number as u64));
    let mut settings = ConsumerSettings::new(EARLY);
    (settings.session_timeout_ms, settings.heartbeat_interval_ms, settings.max_poll_interval_ms) = limits;
    let consumer = Consumer::in_process(Arc::new(link.clone()), settings)?;
    consumer.subscribe([QUERY_TOPIC]).await?;
    Ok((consumer, link))
}

/// Pauses between its polls for as long as it may.
async fn keep_limits(consumer: &Consumer) -> Result<()> {
    let pause = Duration::from_millis(u64::from(consumer.settings().max_poll_interval_ms) - 1);
    let end = Instant::now() + PHASE;
    while Instant::now() < end {
        consumer.poll(Duration::from_millis(700)).await?;
        sleep(pause).await;
    }
    consumer.poll(Duration::ZERO).await?;
    ensure(consumer.membership().connections == 1, "it has not joined again")
}

/// Joins, and keeps its limits. Then a member with an even `number` stops polling, and any other loses its link.
async fn member(world: &Arc<World>, number: usize, limits: (u32, u32, u32)) -> Result<()> {
    let (consumer, link) = join(world, number, limits).await?;
    keep_limits(&consumer).await?;
    keep_limits(&consumer).await?;
    let is_cut_off = !number.is_multiple_of(2);
    link.set_frozen(is_cut_off);
    sleep(REMOVAL_MAX + TICK).await;
    let members = world.running_server().mnode().show_consumers(ROOT);
    ensure(members.iter().all(|row| row.id.0 != consumer.id()), &format!("{limits:?} is removed"))?;
    ensure(is_cut_off || consumer.state() != ConsumerState::Ready, "it is told")
}

#[test]
fn a_member_is_removed_only_after_it_has_exceeded_a_limit() {
    let dir = tempfile::tempdir().unwrap();
    runtime::block_on(std::env::var("SUBSCRIPTIONS_LOG").ok(), async {
        let world = World::new(None, Traffic::Busy);
        world.calm_down();
        let mut storm = Storm::new(&world, 0, dir.path());
        storm.set_up().await.unwrap();
        let twice = LIMITS.into_iter().flat_map(|limits| [limits; 2]).enumerate();
        let members = try_join_all(twice.map(|(number, limits)| member(&world, number, limits)));
        // No task runs while the time jumps, as in a server that is stopped with its WebSocket consumers.
        let stall = async {
            sleep(PHASE / 2).await;
            advance(PHASE / 2).await;
        };
        let (outcome, ()) = tokio::join!(Box::pin(members), stall);
        assert!(outcome.is_ok(), "{}\n{outcome:?}", world.history.lock().join("\n"));
        storm.machine.shut_down().await.unwrap();
    });
}
