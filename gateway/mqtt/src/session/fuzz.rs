//! Drives sessions with random input. `FUZZ_CASES` sets the number of cases, and `FUZZ_SEED` the first seed.

use rand::RngExt as _;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;

use super::tests::{Fixture, delivery, terms};
use super::*;
use crate::packet::fuzz::{PACKETS, VERSIONS, for_each_seed, framed, mutated};
use crate::packet::{Frame, Publish};

#[test]
fn the_result_does_not_depend_on_how_the_input_is_split() {
    for_each_seed(2_000, |random| {
        let mut input = Vec::new();
        for _ in 0..random.random_range(1..12) {
            let changes_max = [0, 0, 0, 3][random.random_range(0..4)];
            input.extend(match random.random_range(0..40) {
                0 => framed(
                    0x32,
                    &[&b"\0\x01a\0\x05\0"[..], &vec![7; random.random_range(60_000..80_000)]].concat(),
                ),
                _ => mutated(random, PACKETS, changes_max),
            });
        }
        let (version, is_persistent) = (*VERSIONS.choose(random).unwrap(), random.random::<bool>());
        let max_packet_bytes = [24, 1_000][random.random_range(0..2)];
        let mut run = |part_bytes_max: usize| {
            let terms = Terms {
                resumed: is_persistent.then(|| Resumed { first_id: 1, ..Resumed::default() }),
                ..terms()
            };
            let mut f =
                Fixture::with(version, MqttSettings { max_packet_bytes, ..Default::default() }, terms);
            [1, 2].into_iter().for_each(|qos| _ = f.session.deliver(&delivery(qos, 0), 0));
            let (mut start, mut end) = (0, 0);
            while end < input.len() {
                end = input.len().min(end + random.random_range(1..=part_bytes_max.max(end / 4)));
                start += f.receive(&input[start..end]);
            }
            let answers = f.answers(&vec![None; f.effects.to_store.len()]);
            assert_eq!(f.session.unanswered_bytes, 0);
            (answers, format!("{:?}", f.effects), f.session.finished().cloned(), f.session.received_ids())
        };
        assert_eq!(run(3), run(1 << 30));
    });
}

/// How many messages go in each direction.
const MESSAGES: u8 = 12;

/// A client that follows the standard, and keeps its state across connections.
#[derive(Default)]
struct Client {
    /// Its unfinished messages in order: packet id, number, and whether PUBREC has arrived.
    sent: Vec<(u16, u8, bool)>,
    next_number: u8,
    /// The ids of received QoS 2 messages that await PUBREL.
    held: BTreeSet<u16>,
    /// The numbers of the messages that it has passed on.
    received: Vec<u8>,
    /// Written, and not read by the server yet.
    output: Vec<u8>,
}

/// Even messages have QoS 2.
const fn qos_of(number: u8) -> u8 {
    2 - number % 2
}

impl Client {
    fn write(&mut self, header: u8, id: u16) {
        self.output.extend(framed(header, &id.to_be_bytes()));
    }

    /// Valid in all versions. The last byte of the payload is the number.
    fn write_publish(&mut self, id: u16, number: u8) {
        let [high, low] = id.to_be_bytes();
        self.output.extend(framed(0x30 | qos_of(number) << 1, &[0, 1, b'a', high, low, 0, number]));
    }

    /// Uses few ids, so that each is soon used again.
    fn publish(&mut self) {
        let free = (1..=3).find(|id| self.sent.iter().all(|(other, ..)| other != id));
        if let Some(id) = free.filter(|_| self.next_number < MESSAGES) {
            self.sent.push((id, self.next_number, false));
            self.write_publish(id, self.next_number);
            self.next_number += 1;
        }
    }

    /// Mosquitto also repeats PUBREC.
    fn reconnect(&mut self, repeats_pubrec: bool) {
        self.output.clear();
        for (id, number, is_released) in self.sent.clone() {
            if is_released { self.write(0x62, id) } else { self.write_publish(id, number) }
        }
        if repeats_pubrec {
            self.held.clone().into_iter().for_each(|id| self.write(0x50, id));
        }
    }

    fn take(&mut self, packet: Packet) {
        match packet {
            Packet::Publish(Publish { ack: Ack::Puback(id), message, .. }) => {
                self.received.extend(message.payload);
                self.write(0x40, id);
            }
            Packet::Publish(Publish { ack: Ack::Pubrec(id), message, .. }) => {
                if self.held.insert(id) {
                    self.received.extend(message.payload);
                }
                self.write(0x50, id);
            }
            Packet::Pubrel(id) => {
                self.held.remove(&id);
                self.write(0x70, id);
            }
            Packet::Pubrec { id, is_refused: false } => {
                self.sent.iter_mut().find(|(other, ..)| *other == id).unwrap().2 = true;
                self.write(0x62, id);
            }
            Packet::Puback(id) | Packet::Pubcomp(id) => self.sent.retain(|(other, ..)| *other != id),
            other => panic!("{other:?}"),
        }
    }
}

/// What outlasts a connection. It changes only when the session asks for that.
#[derive(Clone, Default)]
struct Saved {
    received: Vec<u16>,
    released: Vec<u16>,
    /// The numbers of the queued messages that the client has acknowledged.
    acknowledged: BTreeSet<u8>,
}

/// The server's side of a persistent session.
struct Server {
    f: Fixture,
    saved: Saved,
    acknowledged: BTreeSet<u8>,
    /// The next queued message to consider for this connection.
    next_number: u8,
    /// The numbers of the client's messages in the store.
    stored: Vec<u8>,
}

impl Server {
    /// The ids wrap around in the middle of the queue.
    const fn id_of(number: u8) -> u16 {
        queued_id(32_762 + number as u64)
    }

    fn connect(version: Version, window: u16, saved: Saved, stored: Vec<u8>) -> Self {
        let Saved { received, released, acknowledged } = saved.clone();
        let terms = Terms { window, resumed: Some(Resumed { received, released, first_id: 1 }), ..terms() };
        Self {
            f: Fixture::with(version, MqttSettings::default(), terms),
            saved,
            acknowledged,
            next_number: 0,
            stored,
        }
    }

    fn deliver(&mut self) {
        let number = self.next_number;
        if self.acknowledged.contains(&number) {
            self.next_number += 1;
        } else if number < MESSAGES && self.f.session.has_room(qos_of(number)) {
            assert!(!self.f.session.is_in_flight(Self::id_of(number)));
            self.f.session.deliver_queued(&delivery(qos_of(number), number), Self::id_of(number), false, 0);
            self.next_number += 1;
        }
    }

    /// Stores up to `count` messages, answers what can be answered, and saves before anything is written.
    fn advance(&mut self, count: usize) {
        let Fixture { session, effects, now } = &mut self.f;
        for message in effects.to_store.drain(..count.min(effects.to_store.len())) {
            self.stored.extend(message.payload.last());
            session.written(&[true]);
            session.stored(vec![Ok(())]);
        }
        assert!(session.advance(now.instant, effects).is_none());
        for id in effects.acknowledged.drain(..) {
            assert!(
                self.acknowledged.insert((0..MESSAGES).find(|&number| Self::id_of(number) == id).unwrap())
            );
        }
        if std::mem::take(&mut effects.must_save) {
            let acknowledged = self.acknowledged.clone();
            self.saved =
                Saved { received: session.received_ids(), released: session.released_ids(), acknowledged };
        }
    }
}

/// One random thing that can happen on a connection that stays up.
fn step(random: &mut StdRng, client: &mut Client, server: &mut Server) {
    match random.random_range(0..5) {
        0 => client.publish(),
        1 => server.deliver(),
        2 => server.advance(1),
        3 => {
            let used = server.f.receive(&client.output[..random.random_range(0..=client.output.len())]);
            client.output.drain(..used);
            server.advance(0);
        }
        _ => {
            let output = &mut server.f.session.output;
            let Some(frame) = Frame::first(&output.bytes, 1_000).unwrap() else { return };
            let (packet, bytes) = (frame.packet(output.version, &Message::default()).unwrap(), frame.bytes);
            output.bytes.drain(..bytes);
            client.take(packet);
        }
    }
    assert_eq!(server.f.session.end, None);
}

#[test]
fn qos_2_arrives_exactly_once_and_in_order_across_lost_connections() {
    for_each_seed(500, |random| {
        let version = *VERSIONS.choose(random).unwrap();
        let (mut client, mut server) =
            (Client::default(), Server::connect(version, 4, Saved::default(), Vec::new()));
        for _ in 0..random.random_range(0..12) {
            (0..random.random_range(0..80)).for_each(|_| step(random, &mut client, &mut server));
            server.f.session.close(End::Lost);
            server.advance(usize::MAX);
            assert_eq!(server.f.session.finished(), Some(&End::Lost));
            server = Server::connect(version, random.random_range(1..5), server.saved, server.stored);
            client.reconnect(random.random());
        }
        let is_done = (0..100_000).any(|_| {
            step(random, &mut client, &mut server);
            let is_client_done =
                client.next_number == MESSAGES && client.sent.is_empty() && client.held.is_empty();
            is_client_done
                && server.acknowledged.len() == usize::from(MESSAGES)
                && server.f.session.released_ids().is_empty()
        });
        assert!(is_done && server.f.session.received_ids().is_empty());
        for numbers in [client.received, server.stored] {
            assert!((0..MESSAGES).all(|number| numbers.contains(&number)), "{numbers:?}");
            let with_qos_2 = |number: &u8| qos_of(*number) == 2;
            assert!(
                numbers.iter().copied().filter(with_qos_2).eq((0..MESSAGES).filter(with_qos_2)),
                "{numbers:?}"
            );
        }
    });
}
