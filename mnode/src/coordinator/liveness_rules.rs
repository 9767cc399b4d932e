//! A consumer is removed only after it has exceeded a limit, and then in bounded time. Times are milliseconds.

use std::collections::VecDeque;
use std::time::Duration;

use model::ConsumerId;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::Coordinator;
use super::world::World;
use crate::spec::{ConsumerParameters, ConsumerSpec};
use crate::state::Command;

const POLL_MS_MAX: u32 = 5_000;
const LATENCY_MS_MAX: u32 = 500;

fn limited(session_timeout_ms: u32, max_poll_interval_ms: u32) -> ConsumerSpec {
    let parameters =
        ConsumerParameters { session_timeout_ms, max_poll_interval_ms, ..ConsumerParameters::default() };
    ConsumerSpec { parameters, ..World::spec(1, "g") }
}

fn is_member(world: &World) -> bool {
    world.state.consumer(ConsumerId(1)).is_ok()
}

fn choose<const N: usize>(random: &mut StdRng, values: [u32; N]) -> u32 {
    values[random.random_range(0..N)]
}

/// An application on any release of the SDK. It keeps its limits until `fails_at`.
struct Client {
    session_ms: u32,
    heartbeat_ms: u32,
    poll_interval_ms: u32,
    fails_at: u32,
    /// Whether the heartbeats stop then, or else the polls.
    crashes: bool,
    last_heartbeat: u32,
    poll_end: u32,
    next_poll: u32,
    has_polled: bool,
}

impl Client {
    fn new(random: &mut StdRng, tick_ms: u32) -> Self {
        let session_ms = choose(random, [6_000, 7_999, 12_000, 100_000]);
        let poll_interval_ms = choose(random, [1_000, 2_000, 3_000, 10_000, 60_001]);
        Self {
            session_ms,
            heartbeat_ms: choose(random, [1_000, 3_000, 5_000, session_ms - LATENCY_MS_MAX - 1]),
            poll_interval_ms,
            fails_at: random.random_range(10..20_u32) * session_ms.max(poll_interval_ms).max(tick_ms),
            crashes: random.random(),
            last_heartbeat: 0,
            poll_end: 0,
            next_poll: 0,
            has_polled: false,
        }
    }

    fn poll_until(&mut self, now: u32, random: &mut StdRng) {
        while self.next_poll <= now && (self.crashes || self.next_poll < self.fails_at) {
            self.has_polled = true;
            self.poll_end = self.next_poll + choose(random, [0, 200, POLL_MS_MAX]);
            self.next_poll = self.poll_end + choose(random, [200, self.poll_interval_ms]);
        }
    }

    /// The time of the next heartbeat up to `now`, and whether it reports a poll.
    fn heartbeat(&mut self, now: u32, random: &mut StdRng) -> Option<(u32, bool)> {
        let at = self.last_heartbeat + self.heartbeat_ms;
        if at > now || (self.crashes && at >= self.fails_at) {
            self.poll_until(now, random);
            return None;
        }
        self.poll_until(at, random);
        self.last_heartbeat = at;
        Some((at, std::mem::take(&mut self.has_polled) || self.poll_end > at))
    }

    fn has_exceeded_a_limit(&self, now: u32) -> bool {
        now > self.last_heartbeat + self.session_ms || now > self.poll_end + self.poll_interval_ms
    }

    /// The longest time from its failure to its removal.
    fn removal_ms_max(&self, tick_ms: u32) -> u32 {
        let limit_ms = match self.crashes {
            true => self.session_ms + 2 * tick_ms,
            false => POLL_MS_MAX + self.poll_interval_ms + 3 * self.heartbeat_ms + 4 * tick_ms,
        };
        limit_ms + 2 * LATENCY_MS_MAX
    }
}

/// Runs until the consumer is removed, while the server stalls and changes its leader.
fn run(seed: u64) {
    let mut random = StdRng::seed_from_u64(seed);
    let tick_ms = choose(&mut random, [1_000, 2_000, 7_000, 60_000]);
    let mut client = Client::new(&mut random, tick_ms);
    let mut world = World::new(1);
    let (name, value) = ("mqRebalanceInterval".into(), (tick_ms / 1_000).into());
    world.run(Command::Set { by: "root".into(), name, value }).unwrap();
    world.subscribe_as(limited(client.session_ms, client.poll_interval_ms), &["t"]).unwrap();
    world.drive();

    let mut in_flight = VecDeque::new();
    let (mut now, mut faults_end) = (0, client.fails_at);
    let mut due: u32 = random.random_range(1..=tick_ms);
    while is_member(&world) {
        assert!(now <= faults_end + client.removal_ms_max(tick_ms), "seed {seed}: still a member at {now}");
        let mut stall = 0..0;
        if now < client.fails_at && random.random_ratio(1, 8) {
            let start = random.random_range(now + 1..=due);
            stall = start..start + random.random_range(0..3 * client.session_ms);
            faults_end = faults_end.max(stall.end);
        } else if now < client.fails_at && random.random_ratio(1, 30) {
            world.coordinator = Coordinator::after_failover();
        }
        now = due.max(stall.end);
        while let Some((sent, polled)) = client.heartbeat(now, &mut random) {
            let arrival = sent + random.random_range(0..=LATENCY_MS_MAX);
            // After a stall, the tick comes before the heartbeats that have queued up.
            in_flight.push_back((if stall.contains(&arrival) { stall.end } else { arrival }, polled));
        }
        while let Some(&(_, polled)) = in_flight.front().filter(|(arrival, _)| *arrival < now) {
            in_flight.pop_front();
            world.heartbeat(1, polled).unwrap();
        }
        // A short delay restarts no timer, so the late tick itself must remove nobody who keeps the limits.
        if stall.end >= due {
            let delay_ms = choose(&mut random, [50, 5_000]);
            world.coordinator.record_tick_delay(Duration::from_millis(delay_ms.into()));
        }
        world.tick();
        due = now + tick_ms;
    }
    assert!(client.has_exceeded_a_limit(now), "seed {seed}: removed early at {now}");
    assert!(now <= faults_end + client.removal_ms_max(tick_ms), "seed {seed}: removed late at {now}");
}

#[test]
fn a_consumer_is_removed_only_after_it_has_exceeded_a_limit() {
    (0..200).for_each(run);
}

/// A consumer may have lost its connection during the stall, and needs time to reconnect.
#[test]
fn a_stall_restarts_the_session_timeout_once() {
    let mut world = World::new(1);
    world.subscribe_as(limited(6_000, 300_000), &["t"]).unwrap();
    (0..3).for_each(|_| world.tick());
    for _ in 0..5 {
        assert!(is_member(&world));
        world.coordinator.record_tick_delay(Duration::from_secs(5));
        world.tick();
    }
    assert!(!is_member(&world));
}

#[test]
fn only_a_late_tick_waits_for_heartbeats_that_have_queued_up() {
    for (delay_ms, ticks) in [(1, 4), (500, 5)] {
        let mut world = World::new(1);
        world.subscribe_as(limited(6_000, 300_000), &["t"]).unwrap();
        for _ in 0..ticks {
            assert!(is_member(&world));
            world.coordinator.record_tick_delay(Duration::from_millis(delay_ms));
            world.tick();
        }
        assert!(!is_member(&world));
    }
}

#[test]
fn waiting_for_the_first_assignment_is_no_pause_between_polls() {
    let mut world = World::new(1);
    world.subscribe_as(limited(6_000, 1_000), &["t"]).unwrap();
    for _ in 0..10 {
        world.heartbeat(1, false).unwrap();
        assert!(world.coordinator.tick(&world.state).is_empty());
    }
}
