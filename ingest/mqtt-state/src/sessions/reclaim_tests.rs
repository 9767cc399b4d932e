//! Several sessions with shared payloads and a limit in bytes, over simulated tables with crashes, against a model.

use std::collections::BTreeMap;

use bytes::Bytes;
use mnode::MqttSessionId;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::format::{ConnectionId, CopyOptions, PayloadId, State, copy_bytes, decode_reference};
use super::ledger::{Changes, Ledger, Now, Payload};
use super::protocol::{Action, Blob, Operation, Progress, Publication, Read};
use super::queue::{Limits, Queue, Reading, Row};
use super::sequences::Sequences;
use super::spans::{FinishedRows, SPANS_IN_FULL_QUEUE};

const BYTES_MAX: u64 = 200_000;
const PAGE_BYTES: usize = 20_000;
const DELETE_BYTES_MIN: u64 = 10_000;
/// The version and the options of a copy that has its own message.
const HEADER_BYTES: usize = 4;

/// For each session, the messages that it must get, by their sequence. Each has the size that counts for the limit.
type Model = BTreeMap<MqttSessionId, BTreeMap<u64, (Bytes, u64)>>;

struct World {
    random: StdRng,
    ledger: Ledger,
    now_ns: i64,
    /// The last number of a session, a connection or a message.
    number: u64,
    states: BTreeMap<MqttSessionId, Vec<u8>>,
    rows: BTreeMap<MqttSessionId, Vec<Row>>,
    payloads: BTreeMap<PayloadId, Payload>,
    model: Model,
    dropped: usize,
}

impl World {
    fn new(seed: u64) -> Self {
        let (states, rows, payloads, model) = Default::default();
        let (random, ledger) = (StdRng::seed_from_u64(seed), Ledger::new(Vec::new(), 0));
        Self { random, ledger, now_ns: 1_000_000_000, number: 0, states, rows, payloads, model, dropped: 0 }
    }

    fn state(&self, id: MqttSessionId) -> State {
        State::decode(&self.states[&id]).unwrap()
    }

    fn write(&mut self) {
        let Changes { states, messages, payloads } = self.ledger.take_changes();
        self.states.extend(states.into_iter().map(|(id, state)| (id, state.encode().unwrap())));
        for row in messages.values().flatten() {
            let Some((_, reference)) = decode_reference(&row.body) else { continue };
            let payload = payloads.iter().find(|payload| payload.listed.payload == reference.payload);
            assert!(payload.unwrap().time_ns >= row.time_ns);
        }
        messages.into_iter().for_each(|(id, rows)| self.rows.entry(id).or_default().extend(rows));
        self.payloads.extend(payloads.into_iter().map(|payload| (payload.listed.payload, payload)));
        self.ledger.commit();
    }

    /// Loses all that is not written.
    fn crash(&mut self) {
        self.ledger = Ledger::new(Vec::from_iter(self.states.keys().map(|id| (*id, self.state(*id)))), 0);
        self.ledger.keep_only(0, self.now_ns);
        self.write();
    }

    fn apply(&mut self, session: MqttSessionId, connection: ConnectionId, action: Action) {
        let now = Now { ns: self.now_ns, expiry_ns: Some(self.now_ns) };
        self.ledger.apply(&Operation { session, connection, action }, now).unwrap();
    }

    fn attach(&mut self, id: MqttSessionId) -> ConnectionId {
        self.number += 1;
        let connection = ConnectionId { process: 1, number: self.number };
        let attach = Action::Attach { window: 10, expiry_sec: 1_000, is_forced: true, needs_state: false };
        self.apply(id, connection, attach);
        self.write();
        connection
    }

    fn begin_session(&mut self) {
        let id = MqttSessionId(self.number);
        self.ledger.add(id, self.now_ns / 1_000_000);
        let connection = self.attach(id);
        self.apply(id, connection, Action::Detach { progress: None, expiry_sec: None });
        self.write();
        self.rows.insert(id, Vec::new());
        self.model.insert(id, BTreeMap::new());
    }

    /// As by its expiry or a clean start.
    fn end_session(&mut self, id: MqttSessionId) {
        self.ledger.remove(id);
        self.states.remove(&id);
        self.rows.remove(&id);
        self.model.remove(&id);
    }

    /// Queues a message for some sessions. Returns the model for after the write.
    fn publish(&mut self) -> Model {
        self.number += 1;
        let bytes: usize = [96, 3_000, 5_000, 30_000, 70_000][self.random.random_range(0..5_usize)];
        let message = Bytes::from(self.number.to_le_bytes().repeat(bytes / 8));
        let ids = Vec::from_iter(self.model.keys().copied().filter(|_| self.random.random_ratio(3, 4)));
        let options = CopyOptions { qos: 1, retain: false, subscription_ids: Vec::new() };
        let copies = Vec::from_iter(ids.iter().map(|id| (*id, options.clone())));
        let publication = Publication { message: Blob(message.clone()), copies };
        let shared =
            BTreeMap::from_iter(publication.is_worth_sharing().then_some((0, PayloadId(self.number))));
        let limits = Limits { messages: 1_000, bytes: Some(BYTES_MAX) };
        self.ledger.publish(&[publication], &shared, limits, self.now_ns).unwrap();

        let (mut model, size) = (self.model.clone(), bytes + HEADER_BYTES * usize::from(shared.is_empty()));
        for id in ids {
            model.get_mut(&id).unwrap().insert(self.state(id).next, (message.clone(), size as u64));
        }
        model
    }

    /// Reads the whole queue in pages, and acknowledges each message with this chance in 4. Returns the model for after the
    /// write.
    fn resume(&mut self, id: MqttSessionId, chance: u32) -> Model {
        let (connection, end) = (self.attach(id), self.state(id).next);
        let (mut from, mut found) = (0, Vec::new());
        while from < end {
            let read = Read { session: id, connection, from, messages_max: 50, bytes_max: PAGE_BYTES };
            let page = match self.ledger.read(&read).unwrap() {
                Reading::Ready(page) => page,
                Reading::Scan(scan) => {
                    let (mut rows, mut bytes) = (Vec::new(), 0);
                    let in_time = self.rows[&id].iter().filter(|row| scan.times_ns.contains(&row.time_ns));
                    for row in in_time.take(scan.rows_max.try_into().unwrap()) {
                        if bytes < scan.bytes_max && scan.sequences.contains(&row.sequence) {
                            bytes += copy_bytes(&row.body);
                            rows.push(row.clone());
                        }
                    }
                    self.ledger.finish_scan(&read, &scan, rows).unwrap()
                }
            };
            found.extend(page.messages.iter().map(|(sequence, Blob(body))| (*sequence, self.message(body))));
            from = page.end;
        }
        let expected = self.model[&id].iter().map(|(sequence, (message, _))| (*sequence, message.clone()));
        assert!(expected.eq(found.iter().cloned()));

        let mut model = self.model.clone();
        let acknowledged =
            model.get_mut(&id).unwrap().extract_if(.., |_, _| self.random.random_ratio(chance, 4));
        let done = Sequences::of(Vec::from_iter(acknowledged.map(|(sequence, _)| sequence)));
        let progress = Some(Progress { done, sent: end, ..Progress::default() });
        self.apply(id, connection, Action::Detach { progress, expiry_sec: None });
        model
    }

    /// Panics if its payload is gone.
    fn message(&self, body: &Bytes) -> Bytes {
        match decode_reference(body) {
            Some((_, reference)) => self.payloads[&reference.payload].message.clone(),
            None => body.slice(HEADER_BYTES..),
        }
    }

    /// Takes `model`, less what the limit has dropped: the oldest unsent messages, and at most one span too many.
    fn adopt(&mut self, mut model: Model) {
        for (id, messages) in &mut model {
            let State { pending, sent, .. } = self.state(*id);
            let dropped = Vec::from_iter(messages.extract_if(.., |sequence, _| !pending.contains(*sequence)));
            let unsent: u64 = messages.range(sent..).map(|(_, (_, bytes))| bytes).sum();
            assert!(unsent <= BYTES_MAX && pending.len() == messages.len() as u64);
            if let (Some((first, _)), Some((last, (_, bytes)))) = (dropped.first(), dropped.last()) {
                assert!(sent <= *first && messages.range(sent..*last).next().is_none());
                assert!(unsent + (BYTES_MAX / SPANS_IN_FULL_QUEUE).max(*bytes) > BYTES_MAX);
            }
            self.dropped += dropped.len();
        }
        self.model = model;
    }

    fn find_garbage(&self) -> (Vec<PayloadId>, Vec<(MqttSessionId, FinishedRows)>) {
        let unneeded = self.payloads.values().filter(|payload| !self.ledger.needs(&payload.listed));
        let unneeded = Vec::from_iter(unneeded.map(|payload| payload.listed.payload));
        (unneeded, self.ledger.finished_rows(DELETE_BYTES_MIN, 9))
    }

    /// The ledger's changes must have been written since `find_garbage`.
    fn delete(&mut self, (payloads, rows): (Vec<PayloadId>, Vec<(MqttSessionId, FinishedRows)>)) {
        self.payloads.retain(|id, _| !payloads.contains(id));
        for (id, finished) in rows {
            self.rows.get_mut(&id).unwrap().retain(|row| !finished.times_ns.contains(&row.time_ns));
            self.ledger.note_deleted(id, &finished);
        }
    }
}

/// Whatever is lost in crashes, each session gets exactly what the limit has left it, and in the end all space returns.
fn run(seed: u64) -> usize {
    let mut world = World::new(seed);
    (0..3).for_each(|_| world.begin_session());
    for _ in 0..200 {
        world.now_ns += world.random.random_range(-1_000..3_000_i64);
        let id = *world.model.keys().nth(world.random.random_range(0..3_usize)).unwrap();
        let model = match world.random.random_range(0..40_u32) {
            0 => {
                world.end_session(id);
                world.begin_session();
                world.model.clone()
            }
            1..=6 => world.resume(id, 3),
            _ => world.publish(),
        };
        let garbage = world.find_garbage();
        if world.random.random_ratio(1, 8) {
            world.crash();
            continue;
        }
        world.write();
        world.adopt(model);
        if world.random.random_ratio(1, 3) {
            world.delete(garbage);
        }
    }
    for id in Vec::from_iter(world.model.keys().copied()) {
        let model = world.resume(id, 4);
        world.write();
        world.adopt(model);
    }
    world.crash();
    world.delete(world.find_garbage());
    assert!(world.payloads.is_empty());
    for rows in world.rows.values() {
        assert!(rows.iter().map(|row| row.body.len() as u64).sum::<u64>() < DELETE_BYTES_MIN);
    }
    world.dropped
}

#[test]
fn payloads_and_rows_stay_exactly_as_long_as_a_session_needs_them() {
    let mut dropped = 0;
    for seed in 0..40 {
        println!("seed={seed}");
        dropped += run(seed);
    }
    assert!(dropped > 0);
}

#[test]
fn the_limit_in_bytes_neither_counts_nor_drops_retained_copies() {
    let mut queue = Queue::loaded(State::default());
    let limits = Limits { messages: 1_000, bytes: Some(3_200) };
    let mut push = |bytes: usize, is_retained: bool| {
        let row = queue.push(Bytes::from(vec![0; bytes]), limits, false, 0);
        if is_retained {
            queue.exempt(&row);
        }
        queue.measure(&row, limits);
        queue.trim(limits)
    };
    for _ in 0..50 {
        assert_eq!((push(90, true), push(10, false)), (0, 0));
    }
    assert_eq!((push(2_700, false), push(500, false)), (0, 50));
    let kept = Vec::from_iter((0..100).step_by(2).chain([100, 101]));
    assert_eq!(queue.state().pending, Sequences::of(kept));
}
