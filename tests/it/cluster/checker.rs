//! The guarantees of a cluster, checked on a [`History`]. A write that was not acknowledged may or may not be stored.

use std::collections::{BTreeMap, BTreeSet};

use super::history::{Event, History, MqttMessage, Partition, Row};
use super::kafka;

#[derive(Debug, PartialEq, Eq)]
pub enum Violation {
    /// An acknowledged row is not stored.
    Lost {
        dnode: u32,
        row: Row,
    },
    /// A stored row was never sent, or is stored twice.
    Spurious {
        dnode: u32,
        row: Row,
    },
    /// A group never got an acknowledged row.
    Undelivered {
        group: String,
        row: Row,
    },
    /// A group got a row before an earlier one of the same table.
    OutOfOrder {
        group: String,
        row: Row,
    },
    /// A group got a row that is not stored, so it was not committed.
    DeliveredButNotStored {
        group: String,
        row: Row,
    },
    /// Two rows were fetched at one Kafka offset.
    OffsetReused {
        partition: i32,
        offset: i64,
    },
    OffsetWentBack {
        partition: Partition,
        from: i64,
        to: i64,
    },
    /// A persistent session never got an acknowledged message that was sent after its SUBACK.
    MissedBySession {
        session: u32,
        message: MqttMessage,
    },
    /// A write was sent and acknowledged while there was no majority.
    AcknowledgedByMinority {
        writer: u32,
    },
    ReplicasDiffer {
        dnodes: (u32, u32),
    },
}

/// The first violation.
pub fn check(history: &History) -> Result<(), Violation> {
    assert!(!history.contents.is_empty(), "the final contents were not read");
    let writes = check_writes(&history.events)?;
    let fetched = in_log_order(&history.events)?;
    for (&dnode, contents) in &history.contents {
        let mut stored = BTreeSet::new();
        if let Some(&row) =
            contents.rows.iter().find(|&&row| !writes.sent.contains(&row) || !stored.insert(row))
        {
            return Err(Violation::Spurious { dnode, row });
        }
        if let Some(&row) = writes.acknowledged.difference(&stored).next() {
            return Err(Violation::Lost { dnode, row });
        }
        for group in &history.groups {
            check_delivery(&delivered_to(group, &history.events), group, &writes.acknowledged, &stored)?;
        }
        if history.has_kafka_group {
            check_delivery(&fetched, kafka::GROUP, &writes.acknowledged, &stored)?;
        }
    }
    check_offsets(history)?;
    check_sessions(&history.events)?;
    match history.contents.iter().zip(history.contents.iter().skip(1)).find(|(a, b)| a.1 != b.1) {
        Some(((&a, _), (&b, _))) => Err(Violation::ReplicasDiffer { dnodes: (a, b) }),
        None => Ok(()),
    }
}

#[derive(Default)]
struct Writes {
    sent: BTreeSet<Row>,
    acknowledged: BTreeSet<Row>,
}

fn check_writes(events: &[Event]) -> Result<Writes, Violation> {
    let mut writes = Writes::default();
    let mut in_flight = BTreeMap::new();
    // While the quorum is lost: the writers that have sent since.
    let mut without_quorum: Option<BTreeSet<u32>> = None;
    for event in events {
        match event {
            Event::Sent { writer, rows } => {
                writes.sent.extend(rows);
                in_flight.insert(*writer, rows);
                if let Some(writers) = &mut without_quorum {
                    writers.insert(*writer);
                }
            }
            &Event::Acknowledged { writer } => {
                if without_quorum.as_ref().is_some_and(|writers| writers.contains(&writer)) {
                    return Err(Violation::AcknowledgedByMinority { writer });
                }
                writes.acknowledged.extend(in_flight.remove(&writer).expect("a write in flight"));
            }
            Event::QuorumLost => without_quorum = Some(BTreeSet::new()),
            Event::QuorumRestored => without_quorum = None,
            _ => {}
        }
    }
    Ok(writes)
}

fn delivered_to(group: &str, events: &[Event]) -> Vec<Row> {
    let delivered = events.iter().filter_map(|event| match event {
        Event::Delivered { group: to, rows } if to == group => Some(rows),
        _ => None,
    });
    delivered.flatten().copied().collect()
}

/// The rows that the Kafka group got, by partition and offset. It may read the children of a split before their parent,
/// but their partitions have higher numbers, so this is each table's order.
fn in_log_order(events: &[Event]) -> Result<Vec<Row>, Violation> {
    let mut rows = BTreeMap::new();
    for event in events {
        if let &Event::Fetched { partition, offset, row } = event
            && *rows.entry((partition, offset)).or_insert(row) != row
        {
            return Err(Violation::OffsetReused { partition, offset });
        }
    }
    Ok(rows.into_values().collect())
}

/// Delivery may go back and repeat rows, but it never skips one.
fn check_delivery(
    delivered: &[Row],
    group: &str,
    acknowledged: &BTreeSet<Row>,
    stored: &BTreeSet<Row>,
) -> Result<(), Violation> {
    let mut next_by_table: BTreeMap<u32, u32> = BTreeMap::new();
    for &row @ (table, number) in delivered {
        let next = next_by_table.entry(table).or_default();
        if number > *next {
            return Err(Violation::OutOfOrder { group: group.to_owned(), row });
        }
        if !stored.contains(&row) {
            return Err(Violation::DeliveredButNotStored { group: group.to_owned(), row });
        }
        *next = (*next).max(number + 1);
    }
    match acknowledged
        .iter()
        .find(|(table, number)| next_by_table.get(table).is_none_or(|next| number >= next))
    {
        Some(&row) => Err(Violation::Undelivered { group: group.to_owned(), row }),
        None => Ok(()),
    }
}

/// A read returns at least every offset that was acknowledged or read before it began.
fn check_offsets(history: &History) -> Result<(), Violation> {
    // For each partition, the highest offset after each event that concerns it.
    let mut highest: BTreeMap<&Partition, BTreeMap<usize, i64>> = BTreeMap::new();
    let went_back = |partition: &Partition, from, to| Violation::OffsetWentBack {
        partition: partition.clone(),
        from,
        to,
    };
    for (index, event) in history.events.iter().enumerate() {
        let (partition, offset, began) = match event {
            Event::Committed { partition, offset } => (partition, *offset, 0),
            Event::OffsetRead { partition, offset, began } => (partition, *offset, *began),
            _ => continue,
        };
        let known = highest.entry(partition).or_default();
        if let Some((_, &floor)) = known.range(..began).next_back().filter(|(_, floor)| offset < **floor) {
            return Err(went_back(partition, floor, offset));
        }
        let so_far = known.last_key_value().map_or(offset, |(_, &last)| last.max(offset));
        known.insert(index, so_far);
    }
    for contents in history.contents.values() {
        for (partition, &offset) in &contents.offsets {
            let floor =
                highest.get(partition).and_then(BTreeMap::last_key_value).map_or(offset, |(_, &floor)| floor);
            if offset < floor {
                return Err(went_back(partition, floor, offset));
            }
        }
    }
    Ok(())
}

/// A message that was under way at a SUBACK may or may not reach that session.
fn check_sessions(events: &[Event]) -> Result<(), Violation> {
    // For each topic, its sessions with the index of their SUBACK.
    let mut subscribers: BTreeMap<u32, Vec<(u32, usize)>> = BTreeMap::new();
    let (mut due, mut received) = (BTreeSet::new(), BTreeSet::new());
    for (index, event) in events.iter().enumerate() {
        match *event {
            Event::Subscribed { session, topic } => {
                subscribers.entry(topic).or_default().push((session, index))
            }
            Event::Published { message, began } => {
                let earlier = subscribers.get(&message.0).into_iter().flatten().filter(|(_, at)| *at < began);
                due.extend(earlier.map(|&(session, _)| (session, message)));
            }
            Event::Received { session, message } => {
                received.insert((session, message));
            }
            _ => {}
        }
    }
    match due.difference(&received).next() {
        Some(&(session, message)) => Err(Violation::MissedBySession { session, message }),
        None => Ok(()),
    }
}

mod tests {
    use super::super::history::Contents;
    use super::*;

    fn partition() -> Partition {
        ("g".into(), 2)
    }

    fn delivered(rows: &[Row]) -> Event {
        Event::Delivered { group: "g".into(), rows: rows.to_vec() }
    }

    /// It has a repeated write, a repeated delivery, a slow read and a write whose outcome is unknown.
    fn valid() -> History {
        let events = vec![
            Event::Sent { writer: 0, rows: vec![(0, 0), (1, 0)] },
            Event::QuorumLost,
            Event::Acknowledged { writer: 0 },
            Event::Sent { writer: 0, rows: vec![(0, 1), (0, 2)] },
            Event::QuorumRestored,
            Event::Sent { writer: 0, rows: vec![(0, 1), (0, 2)] },
            Event::Acknowledged { writer: 0 },
            delivered(&[(1, 0), (0, 0), (0, 1)]),
            Event::Committed { partition: partition(), offset: 7 },
            Event::OffsetRead { partition: partition(), offset: 5, began: 8 },
            delivered(&[(0, 1), (0, 2)]),
            Event::Sent { writer: 0, rows: vec![(0, 3)] },
        ];
        let contents =
            Contents { rows: vec![(0, 0), (0, 1), (0, 2), (1, 0)], offsets: [(partition(), 7)].into() };
        History {
            groups: ["g".into()].into(),
            has_kafka_group: false,
            events,
            contents: [(1, contents.clone()), (2, contents)].into(),
        }
    }

    fn planted(plant: impl FnOnce(&mut History)) -> Violation {
        let mut history = valid();
        plant(&mut history);
        check(&history).expect_err("the planted fault is found")
    }

    fn second(history: &mut History) -> &mut Contents {
        history.contents.get_mut(&2).unwrap()
    }

    #[test]
    fn duplicates_and_unknown_outcomes_are_allowed() {
        let mut history = valid();
        assert_eq!(check(&history), Ok(()));
        history.contents.values_mut().for_each(|contents| contents.rows.push((0, 3)));
        assert_eq!(check(&history), Ok(()));
    }

    #[test]
    fn wrong_contents_are_found() {
        assert_eq!(planted(|h| second(h).rows.truncate(3)), Violation::Lost { dnode: 2, row: (1, 0) });
        for row in [(9, 0), (0, 0)] {
            assert_eq!(planted(|h| second(h).rows.push(row)), Violation::Spurious { dnode: 2, row });
        }
        let differ = Violation::ReplicasDiffer { dnodes: (1, 2) };
        assert_eq!(planted(|h| second(h).rows.push((0, 3))), differ);
        assert_eq!(planted(|h| second(h).offsets.clear()), differ);
    }

    #[test]
    fn wrong_deliveries_are_found() {
        let group = || "g".to_owned();
        assert_eq!(
            planted(|h| h.events.truncate(10)),
            Violation::Undelivered { group: group(), row: (0, 2) }
        );
        assert_eq!(
            planted(|h| h.events[7] = delivered(&[(1, 0), (0, 1), (0, 0)])),
            Violation::OutOfOrder { group: group(), row: (0, 1) }
        );
        assert_eq!(
            planted(|h| h.events.push(delivered(&[(0, 3)]))),
            Violation::DeliveredButNotStored { group: group(), row: (0, 3) }
        );
        assert_eq!(
            planted(|h| h.groups.extend(["idle".to_owned()])),
            Violation::Undelivered { group: "idle".into(), row: (0, 0) }
        );
    }

    #[test]
    fn the_kafka_group_may_read_a_child_first_but_not_skip_a_row() {
        let check_fetches = |fetches: &[(i32, i64, Row)]| {
            let mut history = History { has_kafka_group: true, ..valid() };
            let event =
                |&(partition, offset, row): &(i32, i64, Row)| Event::Fetched { partition, offset, row };
            history.events.extend(fetches.iter().map(event));
            check(&history)
        };
        let all = [(2, 0, (0, 2)), (0, 0, (0, 0)), (1, 0, (1, 0)), (0, 0, (0, 0)), (0, 5, (0, 1))];
        let (group, row) = (|| kafka::GROUP.to_owned(), (0, 2));
        assert_eq!(check_fetches(&all), Ok(()));
        assert_eq!(check_fetches(&all[1..]), Err(Violation::Undelivered { group: group(), row }));
        assert_eq!(check_fetches(&all[..4]), Err(Violation::OutOfOrder { group: group(), row }));
        let reused = Violation::OffsetReused { partition: 0, offset: 5 };
        assert_eq!(check_fetches(&[&all[..], &[(0, 5, row)]].concat()), Err(reused));
    }

    #[test]
    fn a_session_may_miss_only_what_was_sent_before_its_suback() {
        let check_receipts = |receipts: &[(u32, MqttMessage)]| {
            let mut history = valid();
            let before = history.events.len();
            history.events.extend([
                Event::Subscribed { session: 7, topic: 1 },
                Event::Published { message: (1, 1), began: before },
                Event::Published { message: (1, 2), began: before + 1 },
                Event::Published { message: (2, 2), began: before + 1 },
            ]);
            history
                .events
                .extend(receipts.iter().map(|&(session, message)| Event::Received { session, message }));
            check(&history)
        };
        assert_eq!(check_receipts(&[(7, (1, 2))]), Ok(()));
        assert_eq!(check_receipts(&[(7, (1, 1)), (7, (1, 2)), (7, (1, 2))]), Ok(()));
        let missed = Err(Violation::MissedBySession { session: 7, message: (1, 2) });
        assert_eq!(check_receipts(&[]), missed);
        assert_eq!(check_receipts(&[(7, (1, 1)), (8, (1, 2))]), missed);
    }

    #[test]
    fn an_offset_that_goes_back_is_found() {
        let went_back = Violation::OffsetWentBack { partition: partition(), from: 7, to: 6 };
        let read = Event::OffsetRead { partition: partition(), offset: 6, began: 10 };
        assert_eq!(planted(|h| h.events.push(read)), went_back);
        assert_eq!(planted(|h| second(h).offsets.extend([(partition(), 6)])), went_back);
    }

    #[test]
    fn an_acknowledgement_without_a_majority_is_found() {
        assert_eq!(planted(|h| h.events.swap(4, 6)), Violation::AcknowledgedByMinority { writer: 0 });
    }
}
