//! The ledger over a simulated table, against a model of what clients may see.

use std::assert_matches;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use mnode::MqttSessionId;
use model::mqtt::Message;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::format::{Connection, ConnectionId, CopyOptions, State, decode_copy, encode_message};
use super::ledger::{Changes, Ledger, Now};
use super::protocol::{
    Action, Answer, Attached, Blob, Closed, Event, Held, News, Operation, Progress, Publication, Read, Roster,
};
use super::queue::{Limits, Queue, Reading, Row};
use super::sequences::Sequences;

const ID: MqttSessionId = MqttSessionId(7);
const SECOND: i64 = 1_000_000_000;
const EXPIRY_SEC: u32 = 100;
const WINDOW: u16 = 3;

/// One session, its owner and its table.
struct World {
    ledger: Ledger,
    state_row: Vec<u8>,
    rows: BTreeMap<i64, Row>,
    now_ns: i64,
    queue_max: u64,
    connections: u64,
    /// The rows that scans have visited.
    scanned: usize,
    /// Whether the next messages are retained copies.
    is_retaining: bool,
}

impl World {
    fn new(queue_max: u64) -> Self {
        let mut ledger = Ledger::new(Vec::new(), 0);
        ledger.add(ID, 1_000_000);
        let (state_row, rows) = Default::default();
        Self {
            ledger,
            state_row,
            rows,
            now_ns: 1_000 * SECOND,
            queue_max,
            connections: 0,
            scanned: 0,
            is_retaining: false,
        }
    }

    fn write(&mut self) {
        let Changes { states, messages, .. } = self.ledger.take_changes();
        for row in messages.into_values().flatten() {
            assert!(self.rows.last_key_value().is_none_or(|(last_ns, _)| *last_ns < row.time_ns));
            self.rows.insert(row.time_ns, row);
        }
        states.into_iter().for_each(|(_, state)| self.state_row = state.encode().unwrap());
        self.ledger.commit();
    }

    /// Loses all that is not written.
    fn fail_over(&mut self) {
        let state = State::decode(&self.state_row).unwrap();
        self.ledger = Ledger::new(vec![(ID, state)], self.connections << 32);
    }

    fn apply(&mut self, connection: ConnectionId, action: Action) -> Result<Answer, Closed> {
        let now = Now { ns: self.now_ns, expiry_ns: Some(self.now_ns) };
        let answer = self.ledger.apply(&Operation { session: ID, connection, action }, now);
        self.write();
        answer
    }

    fn try_attach(&mut self, is_forced: bool) -> Result<Option<(ConnectionId, Attached)>, Closed> {
        self.connections += 1;
        let connection = ConnectionId { process: self.connections % 2, number: self.connections };
        Ok(
            match self.apply(
                connection,
                Action::Attach { window: WINDOW, expiry_sec: EXPIRY_SEC, is_forced, needs_state: false },
            )? {
                Answer::Attached(attached) => Some((connection, attached)),
                _ => None,
            },
        )
    }

    fn attach(&mut self) -> (ConnectionId, Attached) {
        self.try_attach(true).unwrap().unwrap()
    }

    fn detach(&mut self, connection: ConnectionId, progress: Progress) {
        self.apply(connection, Action::Detach { progress: Some(progress), expiry_sec: None }).unwrap();
    }

    /// The payloads are the numbers, repeated to `bytes`.
    fn publish_unwritten(&mut self, numbers: std::ops::Range<u64>, bytes: usize) {
        let publication = |number: u64| {
            let message = Message { payload: number.to_le_bytes().repeat(bytes / 8), ..Message::default() };
            let options = CopyOptions { qos: 1, retain: self.is_retaining, subscription_ids: Vec::new() };
            Publication { message: Blob(encode_message(&message).unwrap()), copies: vec![(ID, options)] }
        };
        let limits = Limits { messages: self.queue_max, bytes: None };
        self.ledger
            .publish(&Vec::from_iter(numbers.map(publication)), &BTreeMap::new(), limits, self.now_ns)
            .unwrap();
    }

    fn publish(&mut self, numbers: std::ops::Range<u64>) {
        self.publish_unwritten(numbers, 8);
        self.write();
    }

    /// The sequences of one page, and its end. Each message must have its sequence as its number.
    fn read(&mut self, connection: ConnectionId, from: u64, count: u64) -> Result<(Vec<u64>, u64), Closed> {
        let read = Read { session: ID, connection, from, messages_max: count, bytes_max: 100_000 };
        let page = match self.ledger.read(&read)? {
            Reading::Ready(page) => page,
            Reading::Scan(scan) => {
                let (mut rows, mut bytes) = (Vec::new(), 0);
                for (_, row) in self.rows.range(scan.times_ns.clone()).take(scan.rows_max.try_into().unwrap())
                {
                    self.scanned += 1;
                    if bytes < scan.bytes_max && scan.sequences.contains(&row.sequence) {
                        bytes += row.body.len();
                        rows.push(row.clone());
                    }
                }
                self.ledger.finish_scan(&read, &scan, rows)?
            }
        };
        assert!(page.end > from);
        for (sequence, Blob(body)) in &page.messages {
            assert!(decode_copy(body).unwrap().1.payload.starts_with(&sequence.to_le_bytes()));
        }
        Ok((Vec::from_iter(page.messages.iter().map(|(sequence, _)| *sequence)), page.end))
    }

    fn read_all(&mut self, connection: ConnectionId, mut from: u64, end: u64) -> Vec<u64> {
        let mut all = Vec::new();
        while from < end {
            let (sequences, next) = self.read(connection, from, 50).unwrap();
            all.extend(sequences);
            from = next;
        }
        all
    }

    fn watch(&mut self, connection: ConnectionId, is_listed: bool) -> u64 {
        let held = Held { session: ID, number: connection.number, is_attached: true };
        let roster =
            Roster { held: Vec::from_iter(is_listed.then_some(held)), next_number: self.connections + 1 };
        self.ledger.start_watch(connection.process, &roster, self.now_ns)
    }

    fn events(&mut self, connection: ConnectionId) -> Vec<Event> {
        let cursor = self.watch(connection, true);
        let Some(News::Events { events, .. }) = self.ledger.take_news(connection.process, cursor) else {
            return Vec::new();
        };
        Vec::from_iter(events.into_iter().map(|(_, event)| event))
    }

    fn is_connected(&self) -> bool {
        self.ledger.describe()[0].1.is_connected
    }

    /// Lets half seconds pass, in which the process of `alive` keeps watching.
    fn pass(&mut self, ticks: u32, alive: Option<ConnectionId>) {
        for _ in 0..ticks {
            self.now_ns += SECOND / 2;
            if let Some(connection) = alive {
                self.watch(connection, true);
            }
            self.ledger.tick(self.now_ns);
            self.write();
        }
    }
}

fn acknowledged(acknowledged: u64, sent: u64) -> Progress {
    Progress { acknowledged, sent, ..Progress::default() }
}

/// What the client knows of its current connection.
struct Client {
    connection: ConnectionId,
    from: u64,
    sent: u64,
    in_flight: BTreeSet<u64>,
    done: BTreeSet<u64>,
}

impl Client {
    fn progress(&self) -> Progress {
        let first = self.in_flight.first().copied().unwrap_or(self.from);
        Progress {
            done: Sequences::of(Vec::from_iter(self.done.range(first..).copied())),
            ..acknowledged(first, self.sent)
        }
    }
}

/// Under any order of publishes, acknowledgements, takeovers and failovers: messages come in order, none is lost unless the
/// limit has dropped it unsent, none returns once its acknowledgement is stored, and each repeat is known as one. The limit
/// drops no retained copy.
fn run(seed: u64) {
    let mut random = StdRng::seed_from_u64(seed);
    let mut world = World::new([5, 100_000][usize::from(seed.is_multiple_of(2))]);
    let (first, _) = world.attach();
    world.detach(first, Progress::default());
    let (mut published, mut dropped, mut client) = (0, 0, None::<Client>);
    let (mut seen, mut settled, mut retained) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
    for step in 0..300 {
        world.is_retaining = step % 5 == 4;
        // The clock is sometimes set back.
        world.now_ns += random.random_range(-2..4) * SECOND / 100;
        match (random.random_range(0..12), &mut client) {
            (0..=2, _) => {
                let (count, bytes) =
                    (random.random_range(1..12), if random.random_ratio(1, 30) { 40_000 } else { 8 });
                world.publish_unwritten(published..published + count, bytes);
                let counts = std::mem::take(&mut world.ledger.counts);
                if random.random_ratio(1, 8) {
                    world.fail_over();
                } else {
                    world.write();
                    if world.is_retaining {
                        retained.extend(published..published + count);
                    }
                    (published, dropped) = (published + count, dropped + counts.dropped);
                }
            }
            (3, _) => world.fail_over(),
            (4, _) | (_, None) => {
                let (connection, Attached { progress, end, .. }) = world.attach();
                assert_eq!(end, published, "seed={seed}");
                let (in_flight, done) = Default::default();
                let new =
                    Client { connection, from: progress.acknowledged, sent: progress.sent, in_flight, done };
                if let Some(old) = client.replace(new) {
                    let refused =
                        world.apply(old.connection, Action::Save(acknowledged(published, published)));
                    assert_eq!(refused.unwrap_err(), Closed::TakenOver, "seed={seed}");
                }
            }
            (5, Some(leaving)) => {
                world.detach(leaving.connection, leaving.progress());
                settled.append(&mut leaving.done);
                client = None;
            }
            (6 | 7, Some(client)) => {
                let done = Vec::from_iter(client.in_flight.extract_if(.., |_| random.random_ratio(3, 4)));
                client.done.extend(done);
                world.apply(client.connection, Action::Save(client.progress())).unwrap();
                settled.extend(client.done.iter().copied());
            }
            (_, Some(client)) if client.from < published => {
                let (sequences, end) =
                    world.read(client.connection, client.from, random.random_range(1..9)).unwrap();
                for sequence in sequences {
                    assert!(sequence >= client.from && !settled.contains(&sequence), "seed={seed}");
                    assert!(seen.insert(sequence) || sequence < client.sent, "seed={seed}");
                    client.in_flight.insert(sequence);
                    (client.from, client.sent) = (sequence + 1, client.sent.max(sequence + 1));
                }
                client.from = end;
            }
            _ => {}
        }
    }
    let (connection, Attached { progress, .. }) = world.attach();
    let rest = BTreeSet::from_iter(world.read_all(connection, progress.acknowledged, published));
    assert_eq!(world.ledger.pending(), rest.len() as u64, "seed={seed}");
    assert!(rest.is_disjoint(&settled), "seed={seed}");
    assert!(
        seen.union(&retained).all(|sequence| rest.contains(sequence) || settled.contains(sequence)),
        "seed={seed}"
    );
    assert_eq!((rest.len() + settled.len()) as u64 + dropped, published, "seed={seed}");
    assert_eq!(dropped > 0, world.queue_max == 5, "seed={seed}");
}

#[test]
fn clients_see_what_the_model_allows() {
    (0..60).for_each(run);
}

#[test]
fn a_full_queue_drops_its_oldest_unsent_messages_and_scans_skip_them() {
    let mut world = World::new(10);
    let (connection, _) = world.attach();
    world.publish(0..2);
    assert_eq!(world.read(connection, 0, 9), Ok((vec![0, 1], 2)));
    assert_eq!(world.scanned, 0);
    world.detach(connection, acknowledged(1, 2));
    (0..50).for_each(|batch| world.publish(2 + batch * 100..102 + batch * 100));
    assert_eq!(world.ledger.counts.dropped, 4_990);
    assert!(world.state_row.len() < 80);

    world.fail_over();
    let (connection, _) = world.attach();
    assert!(world.read_all(connection, 1, 5_002).into_iter().eq([1].into_iter().chain(4_992..5_002)));
    assert!(world.scanned < 1_100, "{}", world.scanned);
}

#[test]
fn the_limit_neither_counts_nor_drops_retained_copies() {
    let retained_end = |world: &mut World, connection| match world.apply(connection, Action::RetainedEnd) {
        Ok(Answer::RetainedEnd(end)) => end,
        other => panic!("{other:?}"),
    };
    let mut world = World::new(2);
    let (connection, _) = world.attach();
    world.detach(connection, Progress::default());
    world.publish(0..2);
    world.is_retaining = true;
    world.publish(2..3_000);
    assert_eq!(world.ledger.counts.dropped, 0);

    world.fail_over();
    world.is_retaining = false;
    world.publish(3_000..3_003);
    let (connection, _) = world.attach();
    assert!(world.read_all(connection, 0, 3_003).into_iter().eq((2..3_000).chain(3_001..3_003)));
    assert_eq!(retained_end(&mut world, connection), 3_000);
    world.apply(connection, Action::Save(acknowledged(3_000, 3_003))).unwrap();
    assert_eq!(retained_end(&mut world, connection), 0);
}

#[test]
fn retained_copies_that_connections_leave_behind_are_bounded() {
    let (mut queue, body) = (Queue::loaded(State::default()), Bytes::from(vec![0; 1 << 20]));
    let connection = Connection { id: ConnectionId { process: 1, number: 1 }, window: 0 };
    let limits = Limits { messages: 2, bytes: None };
    for expected in [0, 0, 298] {
        for _ in 0..100 {
            let row = queue.push(body.clone(), limits, false, 0);
            queue.exempt(&row);
        }
        queue.connect(connection, EXPIRY_SEC, 0);
        assert_eq!(queue.trim(limits), expected);
    }
}

#[test]
fn a_connection_has_room_for_its_window_besides_the_limit() {
    let mut world = World::new(2);
    let (connection, _) = world.attach();
    world.publish(0..6);
    assert_eq!(world.read_all(connection, 0, 6), [1, 2, 3, 4, 5]);
}

#[test]
fn a_message_is_read_and_announced_only_once_it_is_written() {
    let mut world = World::new(10);
    let (connection, _) = world.attach();
    world.publish(0..1);
    world.publish_unwritten(1..2, 8);
    assert_eq!(world.events(connection), [Event::Messages(1)]);
    assert_eq!(world.read(connection, 0, 9), Ok((vec![0], 1)));
    world.write();
    assert_eq!(world.events(connection), [Event::Messages(2)]);
}

#[test]
fn messages_that_the_table_has_lost_are_counted_and_forgotten() {
    let mut world = World::new(10);
    let (connection, _) = world.attach();
    world.detach(connection, Progress::default());
    world.publish(0..6);
    world.rows.retain(|_, row| [2, 4].contains(&row.sequence));
    let (connection, _) = world.attach();
    assert_eq!(world.read_all(connection, 0, 6), [2, 4]);
    assert_eq!((world.ledger.counts.missing, world.ledger.pending()), (4, 2));
}

#[test]
fn a_live_connection_can_store_its_progress_before_it_is_replaced() {
    let mut world = World::new(10);
    let (old, _) = world.attach();
    world.publish(0..3);
    world.read(old, 0, 9).unwrap();
    assert!(world.try_attach(false).unwrap().is_none());
    assert_eq!(world.events(old), [Event::Closed(Closed::TakenOver)]);
    assert_eq!(world.read(old, 0, 9), Err(Closed::TakenOver));
    world.detach(old, Progress { received: vec![5], released: vec![6], ..acknowledged(1, 2) });

    world.fail_over();
    let (_, Attached { progress, was_open, .. }) = world.try_attach(false).unwrap().unwrap();
    assert_eq!((was_open, progress.acknowledged, progress.sent), (true, 1, 2));
    assert_eq!((progress.received, progress.released), (vec![5], vec![6]));
}

#[test]
fn a_session_expires_from_the_end_of_its_connection() {
    let mut world = World::new(10);
    let (connection, _) = world.attach();
    world.pass(400, Some(connection));
    assert!(world.ledger.expire(world.now_ns, 9).is_empty());
    world.detach(connection, Progress::default());

    world.fail_over();
    world.now_ns += i64::from(EXPIRY_SEC) * SECOND;
    assert!(world.ledger.expire(world.now_ns - 1, 9).is_empty());
    assert_eq!(world.try_attach(true).unwrap_err(), Closed::Ended);
    assert_eq!(world.ledger.expire(world.now_ns, 9), [ID]);
    // It is being removed from the catalog, whatever the clock says now.
    world.now_ns -= 50 * SECOND;
    assert_eq!(world.try_attach(true).unwrap_err(), Closed::Ended);
    world.ledger.remove(ID);
    assert_eq!(world.ledger.ended, [ID]);
    assert!(world.ledger.expire(i64::MAX, 9).is_empty());
}

#[test]
fn a_crash_prolongs_a_connected_session_by_at_most_a_tenth() {
    for (down_sec, is_kept) in [(99, true), (111, false)] {
        let mut world = World::new(10);
        let (connection, _) = world.attach();
        world.pass(333, Some(connection));
        world.fail_over();
        world.now_ns += down_sec * SECOND;
        assert_eq!(world.try_attach(false).is_ok_and(|attached| attached.is_some()), is_kept);
    }
}

#[test]
fn a_connection_outlasts_a_long_failover_but_not_the_silence_of_its_node() {
    let mut world = World::new(10);
    let (connection, _) = world.attach();
    world.fail_over();
    world.now_ns += 1_000 * SECOND;
    world.pass(20, None);
    assert!(world.ledger.expire(world.now_ns, 9).is_empty());
    world.pass(1, Some(connection));
    assert!(world.is_connected());

    world.pass(50, None);
    assert_eq!(world.events(connection), [Event::Closed(Closed::Lost)]);
    assert_eq!(world.ledger.expire(world.now_ns + i64::from(EXPIRY_SEC) * SECOND, 9), [ID]);
}

#[test]
fn a_watch_repairs_lost_answers_and_lost_disconnects() {
    let mut world = World::new(10);
    let (connection, _) = world.attach();
    let cursor = world.watch(connection, true);
    assert_matches!(world.ledger.take_news(connection.process, cursor), Some(News::Events { .. }));
    assert_eq!(world.ledger.take_news(connection.process, cursor), Some(News::Restart));

    // A list that was made before the connection says nothing about it.
    let early = Roster { held: Vec::new(), next_number: connection.number };
    world.ledger.start_watch(connection.process, &early, world.now_ns);
    assert!(world.is_connected());
    world.watch(connection, false);
    assert!(!world.is_connected());
}

#[test]
fn a_session_that_never_stored_its_state_takes_no_messages_and_ends() {
    let mut world = World::new(10);
    world.publish(0..1);
    let resume =
        Action::Attach { window: WINDOW, expiry_sec: EXPIRY_SEC, is_forced: true, needs_state: true };
    assert_eq!(world.apply(ConnectionId { process: 1, number: 1 }, resume).unwrap_err(), Closed::Ended);
    assert!(world.rows.is_empty() && world.state_row.is_empty());
    assert!(world.ledger.expire(world.now_ns + 59 * SECOND, 9).is_empty());
    assert_eq!(world.ledger.expire(world.now_ns + 60 * SECOND, 9), [ID]);
}
