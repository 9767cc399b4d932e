use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::*;

const MS: i64 = 1_000_000;
const SECOND: i64 = 1_000 * MS;
const STEP_NS: i64 = 10 * MS;
const READ_STEPS_MAX: i64 = 5;
const TOPIC: TopicId = TopicId(1);
const A: Key = (TOPIC, VgroupId(2));
const B: Key = (TOPIC, VgroupId(3));

fn order(speed: f64, assigned: &[Key]) -> ReplayOrder {
    let mut order = ReplayOrder::new(Pace::at_speed(speed).unwrap());
    order.assign(assigned.iter().copied().collect());
    order
}

/// `A` has sent its write of 100 s at 1 s, and holds that of 160 s. `B` is assigned, but has not started.
fn in_a_pause() -> (ReplayOrder, ReaderId) {
    let mut order = order(1.0, &[A, B]);
    let a = order.start(A, 0);
    assert_eq!(order.ask(a, 100 * SECOND, 0), Turn::At(SECOND), "B may start with an older write");
    assert_eq!(order.ask(a, 100 * SECOND, SECOND), Turn::Now);
    assert_eq!(order.ask(a, 160 * SECOND, SECOND), Turn::At(61 * SECOND));
    (order, a)
}

#[test]
fn a_new_vgroup_joins_the_clock_or_turns_it_back() {
    let (mut order, _) = in_a_pause();
    let b = order.start(B, 10 * SECOND);
    assert_eq!(order.ask(b, 130 * SECOND, 11 * SECOND), Turn::At(31 * SECOND));

    let (mut order, a) = in_a_pause();
    let b = order.start(B, 10 * SECOND);
    assert_eq!(order.ask(b, 50 * SECOND, 11 * SECOND), Turn::Now);
    assert_eq!(order.ask(b, 55 * SECOND, 11 * SECOND), Turn::At(16 * SECOND));
    assert_eq!(order.ask(a, 160 * SECOND, 61 * SECOND), Turn::Later);
    order.stop(B);
    assert_eq!(order.next(), Some(A));
}

#[test]
fn a_seek_ends_the_pause_and_ignores_the_aborted_reader() {
    let (mut order, aborted) = in_a_pause();
    let a = order.start(A, 10 * SECOND);
    order.fail(aborted);
    assert_eq!(order.ask(aborted, 160 * SECOND, 70 * SECOND), Turn::Later);
    assert_eq!(order.ask(a, 900 * SECOND, 11 * SECOND), Turn::Now);
}

#[test]
fn a_seek_after_a_failure_does_not_wait_for_the_skipped_time() {
    let (mut order, failed) = in_a_pause();
    order.fail(failed);
    let a = order.start(A, 10 * SECOND);
    assert_eq!(order.ask(a, 900 * SECOND, 11 * SECOND), Turn::Now);
}

#[test]
fn a_vgroup_that_keeps_failing_delays_no_other() {
    let (mut order, a) = in_a_pause();
    let b = order.start(B, 10 * SECOND);
    assert_eq!(order.next(), None);
    order.fail(b);
    order.start(B, 61 * SECOND);
    assert_eq!(order.ask(a, 160 * SECOND, 60 * SECOND), Turn::At(61 * SECOND));
    assert_eq!(order.ask(a, 160 * SECOND, 61 * SECOND), Turn::Now);
}

#[test]
fn only_a_topic_without_any_backlog_delivers_new_writes_at_once() {
    for (key, turn) in [(B, Turn::Later), ((TopicId(2), B.1), Turn::Now)] {
        let (mut order, _) = in_a_pause();
        let empty = order.start(key, SECOND);
        order.reach_end(empty);
        assert_eq!(order.ask(empty, 500 * SECOND, 5 * SECOND), turn);
    }
}

/// A vgroup with its reader, which takes a random time for each read.
struct Vgroup {
    key: Key,
    writes: Vec<i64>,
    parent: Option<usize>,
    position: usize,
    /// When the client's next start request arrives, and the write time that it seeks to.
    start: Option<(i64, i64)>,
    id: Option<ReaderId>,
    /// When the current read returns. `None` while the reader waits for its turn, or is at its end.
    read_end_ns: Option<i64>,
    is_at_end: bool,
}

/// Up to five vgroups of two topics. Some are empty, and the first may be split.
fn vgroups(random: &mut StdRng) -> Vec<Vgroup> {
    let split_ns = random.random_range(0..20_i64) * SECOND;
    let is_split = random.random_bool(0.5);
    let vgroup = |index: u32| {
        let is_child = is_split && (1..=2).contains(&index);
        let times = match index {
            0 if is_split => 0..split_ns + 1,
            _ if is_child => split_ns + 1..20 * SECOND,
            _ => 0..20 * SECOND,
        };
        let count = random.random_range(0..4_u32) * 4;
        let mut writes: Vec<i64> = (0..count).map(|_| random.random_range(times.clone())).collect();
        writes.sort_unstable();
        Vgroup {
            key: (TopicId(u64::from(index / 4)), VgroupId(index + 2)),
            writes,
            parent: is_child.then_some(0),
            position: 0,
            start: None,
            id: None,
            read_end_ns: None,
            is_at_end: false,
        }
    };
    (0..5).map(vgroup).collect()
}

/// Runs every reader for one step, and returns the write times that they send.
fn step(order: &mut ReplayOrder, vgroups: &mut [Vgroup], now_ns: i64, random: &mut StdRng) -> Vec<i64> {
    let mut sent = Vec::new();
    for index in 0..vgroups.len() {
        let parent = vgroups[index].parent.map(|at| (vgroups[at].key.1, vgroups[at].is_at_end));
        let read_end_ns = Some(now_ns + random.random_range(1..=READ_STEPS_MAX) * STEP_NS);
        let vgroup = &mut vgroups[index];
        if let Some((_, from_ns)) = vgroup.start.take_if(|(at_ns, _)| *at_ns <= now_ns) {
            let id = order.start(vgroup.key, now_ns);
            order.set_ancestors(id, parent.map(|(parent, _)| parent).as_slice());
            vgroup.position = vgroup.writes.partition_point(|written_ns| *written_ns < from_ns);
            (vgroup.id, vgroup.read_end_ns, vgroup.is_at_end) = (Some(id), read_end_ns, false);
        }
        let Some(id) = vgroup.id else { continue };
        let may_run = match vgroup.read_end_ns {
            Some(end_ns) => end_ns <= now_ns && parent.is_none_or(|(_, is_at_end)| is_at_end),
            None => order.next() == Some(vgroup.key),
        };
        if !may_run {
            continue;
        }
        vgroup.read_end_ns = None;
        match vgroup.writes.get(vgroup.position).copied() {
            None => {
                order.reach_end(id);
                vgroup.is_at_end = true;
            }
            Some(written_ns) if order.ask(id, written_ns, now_ns) == Turn::Now => {
                sent.push(written_ns);
                (vgroup.position, vgroup.read_end_ns) = (vgroup.position + 1, read_end_ns);
            }
            Some(_) => {}
        }
    }
    sent
}

/// Starts a replay, and seeks all vgroups at a random moment, twice.
fn run(seed: u64) {
    let mut random = StdRng::seed_from_u64(seed);
    let mut vgroups = vgroups(&mut random);
    let speed: i32 = [1, 4, 1_000][random.random_range(0..3_usize)];
    let mut order = order(f64::from(speed), &Vec::from_iter(vgroups.iter().map(|vgroup| vgroup.key)));
    let mut now_ns: i64 = 0;
    for (spread_ns, is_last) in [(START_WAIT_NS, false), (SETTLE_NS, false), (SETTLE_NS, true)] {
        let from_ns = random.random_range(0..15_i64) * SECOND;
        for vgroup in &mut vgroups {
            vgroup.start = Some((now_ns + random.random_range(0..spread_ns - STEP_NS), from_ns));
        }
        let first_start_ns = vgroups.iter().filter_map(|vgroup| Some(vgroup.start?.0)).min().unwrap();
        let end_ns = now_ns + if is_last { 30 * SECOND } else { random.random_range(2..20_i64) * SECOND };
        let mut sent = Vec::new();
        while now_ns < end_ns {
            let written = step(&mut order, &mut vgroups, now_ns, &mut random);
            // Until the step in which the first seek arrives, the writes are from the old positions.
            if now_ns >= first_start_ns + STEP_NS {
                sent.extend(written.into_iter().map(|written_ns| (now_ns, written_ns)));
            }
            now_ns += STEP_NS;
        }

        let mut expected = Vec::from_iter(vgroups.iter().flat_map(|vgroup| vgroup.writes.iter().copied()));
        expected.retain(|written_ns| *written_ns >= from_ns);
        expected.sort_unstable();
        let written = Vec::from_iter(sent.iter().map(|(_, written_ns)| *written_ns));
        assert!(expected.starts_with(&written), "seed {seed}: {written:?} of {expected:?}");
        assert!(!is_last || written == expected, "seed {seed}: {written:?} of {expected:?}");
        check_pace(seed, &sent, speed.into());
    }
}

/// No write is early, and one is late only by the reads that come before it.
fn check_pace(seed: u64, sent: &[(i64, i64)], speed: i64) {
    for ((previous_ns, _), (at_ns, written_ns)) in sent.iter().zip(sent.iter().skip(1)) {
        let due_ns = sent[0].0 + (written_ns - sent[0].1) / speed;
        let latest_ns = due_ns.max(*previous_ns) + (READ_STEPS_MAX + 3) * STEP_NS;
        assert!((due_ns - MS..=latest_ns).contains(at_ns), "seed {seed}: due at {due_ns}, sent at {at_ns}");
    }
}

#[test]
fn all_vgroups_are_sent_in_write_order_by_one_clock() {
    (0..40).for_each(run);
}
